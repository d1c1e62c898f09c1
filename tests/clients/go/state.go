package main

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"
)

func namespaces(c *api.Client) {
	all := c.Namespaces()
	name := func(n *api.Namespace) string { return n.Name }
	first := read(all.List(nil))
	equal(names(first, name), []string{"default"})
	equal(first[0].Description, "Default shared namespace")

	team := api.Namespace{
		Name:                  "team",
		Description:           "d",
		Meta:                  map[string]string{"a": "b"},
		Capabilities:          &api.NamespaceCapabilities{DisabledTaskDrivers: []string{"raw_exec"}},
		NodePoolConfiguration: &api.NamespaceNodePoolConfiguration{Default: "default", Denied: []string{"gpu-*"}},
	}
	done(all.Register(&team, nil))
	found := read(all.Info("team", nil))
	equal([]any{found.Description, found.Meta}, []any{"d", team.Meta})
	equal(found.Capabilities.DisabledTaskDrivers, []string{"raw_exec"})
	equal(found.NodePoolConfiguration.Denied, []string{"gpu-*"})
	found.Description = "e"
	done(all.Register(found, nil))
	equal(read(all.PrefixList("te", nil))[0].Description, "e")

	equal(refused(all.Info("nope", nil)), "404 Namespace not found")
	contains(notDone(all.Register(&api.Namespace{Name: "bad name"}, nil)), "invalid name \"bad name\"")
	equal(notDone(all.Delete("nope", nil)), "500 namespace not found")
	equal(notDone(all.Delete("default", nil)), "500 can not delete default namespace")

	inTeam := &api.WriteOptions{Namespace: "team"}
	read(c.Variables().Create(&api.Variable{Path: "a", Items: api.VariableItems{"k": "v"}}, inTeam))
	contains(notDone(all.Delete("team", nil)), "namespace \"team\" has variables in regions: [north]")
	done(c.Variables().Delete("a", inTeam))
	done(all.Delete("team", nil))
	equal(len(read(all.List(nil))), 1)
}

func quotas(c *api.Client) {
	all := c.Quotas()
	limit := &api.QuotaLimit{Region: "north", RegionLimit: &api.QuotaResources{CPU: new(4000), MemoryMB: new(2048)}}
	done(all.Register(&api.QuotaSpec{Name: "team", Description: "d", Limits: []*api.QuotaLimit{limit}}, nil))
	found := read(all.Info("team", nil))
	equal([]any{found.Description, *found.Limits[0].RegionLimit.CPU}, []any{"d", 4000})
	equal(read(all.List(nil)), []*api.QuotaSpec{found})
	equal([]int{len(read(all.PrefixList("te", nil))), len(read(all.PrefixList("x", nil)))}, []int{1, 0})

	// Programs find what is used of a limit by its hash.
	usage := read(all.Usage("team", nil))
	equal(*usage.Used[base64.StdEncoding.EncodeToString(found.Limits[0].Hash)].RegionLimit.CPU, 0)
	equal(read(all.ListUsage(nil)), []*api.QuotaUsage{usage})
	equal([]int{len(read(all.PrefixListUsage("te", nil))), len(read(all.PrefixListUsage("x", nil)))}, []int{1, 0})
	done(all.Delete("team", nil))
	contains(refused(all.Info("team", nil)), "404 ")
}

func variables(c *api.Client) {
	all := c.Variables()
	equal(len(read(all.List(nil))), 0)
	_, _, err := all.Read("app/db", nil)
	equal(err, api.ErrVariablePathNotFound)
	holds(read(all.Peek("app/db", nil)) == nil, "there is no such variable")

	items := api.VariableItems{"user": "a", "password": "b"}
	created := read(all.CheckedCreate(&api.Variable{Path: "app/db", Items: items}, nil))
	equal([]any{created.Namespace, created.Path, created.Items}, []any{"default", "app/db", items})
	holds(created.CreateIndex > 0 && created.CreateTime > 0, "it has an index and a time")
	equal(read(all.Read("app/db", nil)), created)
	equal(read(all.GetVariableItems("app/db", nil)), items)
	equal(*read(all.GetItems("/app/db/", nil)), items)

	// Check-and-set.
	var conflict api.ErrCASConflict
	_, _, err = all.CheckedCreate(&api.Variable{Path: "app/db", Items: items}, nil)
	holds(errors.As(err, &conflict), "it exists already")
	equal(conflict.Conflict, created)
	old := *created
	created.Items = api.VariableItems{"user": "c"}
	updated := read(all.CheckedUpdate(created, nil))
	equal([]any{updated.Items, updated.CreateIndex}, []any{created.Items, created.CreateIndex})
	_, _, err = all.CheckedUpdate(&old, nil)
	holds(errors.As(err, &conflict) && conflict.Conflict.ModifyIndex == updated.ModifyIndex, "it has changed")
	_, err = all.CheckedDelete("app/db", old.ModifyIndex, nil)
	holds(errors.As(err, &conflict) && conflict.CheckIndex == old.ModifyIndex, "it has changed")

	equal(read(all.Update(&api.Variable{Path: "app/db", Items: items}, nil)).Items, items)
	read(all.Create(&api.Variable{Path: "other", Items: items}, nil))
	path := func(v *api.VariableMetadata) string { return v.Path }
	equal(names(read(all.List(nil)), path), []string{"app/db", "other"})
	equal(names(read(all.PrefixList("app/", nil)), path), []string{"app/db"})

	create := func(path, value string) string {
		return refused(all.Create(&api.Variable{Path: path, Items: api.VariableItems{"k": value}}, nil))
	}
	equal(create("nomad/x", "v"), "400 RPC Error:: 400,only paths at \"nomad/jobs\" or "+
		"\"nomad/job-templates\" and below are valid paths under the top-level \"nomad\" directory")
	equal(create("bad path", "v"), "400 RPC Error:: 400,invalid path \"bad path\"")
	equal(create("app/big", strings.Repeat("v", 65<<10)),
		"400 RPC Error:: 400,variables are limited to 64KiB in total size")
	equal(refused(all.Create(&api.Variable{Path: "app/db"}, nil)), "400 variable missing required Items object")

	latest := read(all.Read("app/db", nil))
	done(all.CheckedDelete("app/db", latest.ModifyIndex, nil))
	done(all.Delete("app/db", nil))
	done(all.Delete("other", nil))
	equal(len(read(all.List(nil))), 0)
}

func locks(c *api.Client) {
	all := c.Variables()
	wanted := func() *api.Variable {
		return &api.Variable{
			Path:  "app/lock",
			Items: api.VariableItems{"a": "b"},
			Lock:  &api.VariableLock{TTL: "30s", LockDelay: "5s"},
		}
	}
	held := read(all.AcquireLock(wanted(), nil))
	equal([]any{held.Lock.TTL, held.Lock.LockDelay, len(held.LockID())}, []any{"30s", "5s", 36})
	equal(read(all.Read("app/lock", nil)).LockID(), held.LockID())
	contains(refused(all.AcquireLock(wanted(), nil)), "409 ")
	contains(refused(all.Update(&api.Variable{Path: "app/lock", Items: held.Items}, nil)), "409 ")
	equal(read(all.RenewLock(held, nil)).Lock.ID, held.LockID())
	held.Items = api.VariableItems{"a": "c"}
	equal(read(all.Update(held, nil)).Items, held.Items)
	holds(read(all.ReleaseLock(held, nil)).Lock == nil, "nobody has the lock")
	done(all.Delete("app/lock", nil))

	// What programs use for leader election.
	locker := func() *api.Locks {
		locker, err := c.Locks(api.WriteOptions{}, *wanted(), api.LocksOptionWithMaxRetries(1))
		if err != nil {
			fail("%v", err)
		}
		return locker
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	own := locker()
	equal(value(own.Acquire(ctx)), "app/lock")
	ok(own.Renew(ctx))
	ok(own.Release(ctx))
	holds(errors.Is(own.Renew(ctx), api.ErrLockConflict), "a lock that was released cannot be renewed")
	ran := false
	leaser := c.NewLockLeaser(locker())
	err := leaser.Start(ctx, func(ctx context.Context) error {
		ran = true
		_, err := locker().Acquire(ctx)
		if !errors.Is(err, api.ErrLockConflict) {
			return errors.New("somebody else got the lock")
		}
		return nil
	})
	holds(ran && err == nil, "the leader's function runs")
	holds(read(all.Read("app/lock", nil)).Lock == nil, "the leader has released the lock")
	done(all.Delete("app/lock", nil))
}

func keyring(c *api.Client) {
	all := c.Keyring()
	before := read(all.List(nil))
	equal([]any{len(before), before[0].State, before[0].Algorithm},
		[]any{1, api.RootKeyStateActive, api.EncryptionAlgorithmAES256GCM})
	added := read(all.Rotate(nil, nil))
	holds(added.KeyID != before[0].KeyID && added.State == api.RootKeyStateActive, "there is a new key")
	state := func(id string) api.RootKeyState {
		keys := read(all.List(nil))
		at := slices.IndexFunc(keys, func(key *api.RootKeyMeta) bool { return key.KeyID == id })
		holds(at >= 0, "the key is listed")
		return keys[at].State
	}
	equal(state(before[0].KeyID), api.RootKeyStateInactive)

	soon := time.Now().Add(time.Hour).UnixNano()
	later := read(all.Rotate(&api.KeyringRotateOptions{PublishTime: soon}, nil))
	equal([]any{later.State, later.PublishTime}, []any{api.RootKeyStatePrepublished, soon})
	equal(state(added.KeyID), api.RootKeyStateActive)
	read(all.Rotate(&api.KeyringRotateOptions{Full: true}, nil))

	contains(notDone(all.Delete(&api.KeyringDeleteOptions{KeyID: nowhere}, nil)), "key")
	done(all.Delete(&api.KeyringDeleteOptions{KeyID: before[0].KeyID, Force: true}, nil))
}
