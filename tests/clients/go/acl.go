package main

import (
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/nomad/api"
)

const (
	denied  = "403 Permission denied"
	nowhere = "00000000-0000-0000-0000-000000000000"
	reader  = "namespace \"default\" {\n  policy = \"read\"\n}\n"
)

// The secret of the first token can be given.
const secret = "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a"

func bootstrap(c *api.Client) {
	anonymous := read(c.ACLTokens().Self(nil))
	equal(anonymous.AccessorID, "anonymous")
	equal(anonymous.Policies, []string{"anonymous"})
	equal(refused(c.ACLTokens().List(nil)), denied)
	equal(refused(c.Jobs().List(nil)), denied)

	contains(refused(c.ACLTokens().BootstrapOpts("no uuid", nil)), "400 invalid acl token")
	first := read(c.ACLTokens().BootstrapOpts(secret, nil))
	equal(first.SecretID, secret)
	equal(first.Name, "Bootstrap Token")
	equal(first.Type, "management")
	holds(first.Global && first.Policies == nil && first.Roles == nil, "it is for everything")
	holds(first.ExpirationTime == nil && time.Since(first.CreateTime) < time.Hour, "it does not expire")
	holds(first.CreateIndex > 0 && first.CreateIndex == first.ModifyIndex, "it has indexes")

	contains(refused(c.ACLTokens().Bootstrap(nil)), "400 ACL bootstrap already done (reset index: ")
	c.SetSecretID(secret)
	equal(read(c.ACLTokens().Self(nil)), first)
}

func policies(c *api.Client) {
	all := c.ACLPolicies()
	equal(len(read(all.List(nil))), 0)
	policy := api.ACLPolicy{Name: "reader", Description: "read only", Rules: reader}
	done(all.Upsert(&policy, nil))
	done(all.Upsert(&api.ACLPolicy{
		Name:   "web",
		Rules:  reader,
		JobACL: &api.JobACL{Namespace: "default", JobID: "web", Group: "app"},
	}, nil))

	listed := read(all.List(nil))
	equal(names(listed, func(p *api.ACLPolicyListStub) string { return p.Name }), []string{"reader", "web"})
	equal(listed[1].JobACL, &api.JobACL{Namespace: "default", JobID: "web", Group: "app"})
	found := read(all.Info("reader", nil))
	equal([]string{found.Name, found.Description, found.Rules}, []string{"reader", "read only", reader})
	holds(found.JobACL == nil && found.CreateIndex == listed[0].CreateIndex, "it is the same in the list")
	equal(len(read(all.List(&api.QueryOptions{Prefix: "re"}))), 1)

	equal(refused(all.Info("nope", nil)), "404 ACL policy not found")
	for _, wrong := range []api.ACLPolicy{
		{Name: "bad", Rules: "namespace \"default\" {\n  policy = \"maybe\"\n}\n"},
		{Name: "bad", Rules: "nonsense {"},
	} {
		text := notDone(all.Upsert(&wrong, nil))
		contains(text, "400 policy 0 invalid: 1 error occurred:\n\t* failed to parse rules: ")
	}
	equal(len(read(all.Self(nil))), 0)
	done(all.Delete("web", nil))
	done(all.Delete("nope", nil))
	equal(len(read(all.List(nil))), 1)
}

// as returns a client with this token.
func as(token *api.ACLToken) *api.Client {
	config := api.DefaultConfig()
	config.SecretID = token.SecretID
	config.HttpClient = &http.Client{Transport: &http.Transport{Proxy: coverage.note}}
	return value(api.NewClient(config))
}

func tokens(c *api.Client) {
	all := c.ACLTokens()
	created := read(all.Create(&api.ACLToken{Name: "r1", Type: "client", Policies: []string{"reader"}}, nil))
	equal(created.Policies, []string{"reader"})
	equal(read(all.Info(created.AccessorID, nil)), created)

	short := read(all.Create(&api.ACLToken{
		Name: "ttl", Type: "client", Policies: []string{"reader"}, ExpirationTTL: time.Hour,
	}, nil))
	equal(short.ExpirationTTL, time.Hour)
	equal(*short.ExpirationTime, short.CreateTime.Add(time.Hour))

	own := as(created)
	equal(read(own.ACLTokens().Self(nil)), created)
	equal(read(own.ACLPolicies().Self(nil))[0].Name, "reader")
	equal(read(own.ACLPolicies().Info("reader", nil)).Rules, reader)
	equal(refused(own.ACLPolicies().Info("writer", nil)), denied)
	equal(refused(own.ACLTokens().List(nil)), denied)
	equal(len(read(own.Jobs().List(nil))), 0)
	equal(refused(own.Jobs().List(&api.QueryOptions{Namespace: "other"})), denied)
	equal(refused(own.Nodes().List(nil)), denied)

	created.Name = "renamed"
	renamed := read(all.Update(created, nil))
	equal(renamed.Name, "renamed")
	equal(renamed.SecretID, created.SecretID)
	holds(renamed.ModifyIndex > renamed.CreateIndex, "its index grows")

	// A token from elsewhere keeps its ids.
	uploaded := read(all.Upload(&api.ACLToken{
		AccessorID: "11111111-2222-3333-4444-555555555555",
		SecretID:   "66666666-7777-8888-9999-000000000000",
		Name:       "uploaded",
		Type:       "client",
		Policies:   []string{"reader"},
	}, nil))
	equal(uploaded.AccessorID, "11111111-2222-3333-4444-555555555555")
	equal(read(as(uploaded).ACLTokens().Self(nil)).Name, "uploaded")

	listed := read(all.List(nil))
	name := func(t *api.ACLTokenListStub) string { return t.Name }
	equal(names(listed, name), []string{"Bootstrap Token", "renamed", "ttl", "uploaded"})
	global := &api.QueryOptions{Params: map[string]string{"global": "true"}}
	equal(names(read(all.List(global)), name), []string{"Bootstrap Token"})
	prefix := &api.QueryOptions{Prefix: created.AccessorID[:8]}
	equal(names(read(all.List(prefix)), name), []string{"renamed"})

	equal(refused(all.Info(nowhere, nil)), "404 ACL token not found")
	equal(refused(all.Info("nope", nil)),
		"500 acl token lookup failed: index error: UUID must be 36 characters")
	equal(notDone(all.Delete("nope", nil)),
		"400 token lookup failed: acl token lookup failed: index error: UUID must be 36 characters")
	equal(refused(all.Create(&api.ACLToken{Name: "x", Type: "client"}, nil)),
		"400 token 0 invalid: 1 error occurred:\n\t* client token missing policies or roles")
	equal(refused(all.Create(&api.ACLToken{Name: "x", Type: "odd", Policies: []string{"reader"}}, nil)),
		"400 token 0 invalid: 1 error occurred:\n\t* token type must be client or management")

	done(all.Delete(created.AccessorID, nil))
	equal(refused(own.Jobs().List(nil)), denied)
}

func oneTimeTokens(c *api.Client) {
	once := read(c.ACLTokens().UpsertOneTimeToken(nil))
	equal(once.AccessorID, read(c.ACLTokens().Self(nil)).AccessorID)
	holds(time.Until(once.ExpiresAt) > 0, "it is valid")
	equal(read(as(&api.ACLToken{}).ACLTokens().ExchangeOneTimeToken(once.OneTimeSecretID, nil)).SecretID, secret)
	equal(refused(c.ACLTokens().ExchangeOneTimeToken(once.OneTimeSecretID, nil)), denied)
}

func roles(c *api.Client) {
	all := c.ACLRoles()
	equal(len(read(all.List(nil))), 0)
	links := []*api.ACLRolePolicyLink{{Name: "reader"}}
	created := read(all.Create(&api.ACLRole{Name: "ops", Description: "d", Policies: links}, nil))
	equal([]string{created.Name, created.Description}, []string{"ops", "d"})
	equal(created.Policies, links)
	equal(read(all.Get(created.ID, nil)), created)
	equal(read(all.GetByName("ops", nil)), created)
	equal(read(all.List(nil))[0].ID, created.ID)

	created.Description = "e"
	updated := read(all.Update(created, nil))
	equal(updated.Description, "e")
	token := read(c.ACLTokens().Create(&api.ACLToken{
		Name: "by role", Type: "client", Roles: []*api.ACLTokenRoleLink{{Name: "ops"}},
	}, nil))
	equal(token.Roles, []*api.ACLTokenRoleLink{{ID: created.ID, Name: "ops"}})
	equal(len(read(as(token).Jobs().List(nil))), 0)
	equal(read(as(token).ACLRoles().Get(created.ID, nil)).Name, "ops")

	equal(refused(all.Create(&api.ACLRole{Name: "ops", Policies: links}, nil)),
		"400 role with name ops already exists")
	nope := []*api.ACLRolePolicyLink{{Name: "nope"}}
	equal(refused(all.Create(&api.ACLRole{Name: "z", Policies: nope}, nil)), "400 cannot find policy nope")
	equal(refused(all.Get(nowhere, nil)), "404 ACL role not found")
	equal(refused(all.GetByName("nope", nil)), "404 ACL role not found")
	done(all.Delete(created.ID, nil))
	equal(refused(as(token).Jobs().List(nil)), denied)
	holds(!slices.ContainsFunc(read(all.List(nil)), func(r *api.ACLRoleListStub) bool {
		return r.ID == created.ID
	}), "the role is deleted")
}
