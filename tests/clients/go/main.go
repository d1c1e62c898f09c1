// Calls an agent with Nomad's Go client, and checks what that returns.
//
// NOMAD_ADDR is the address of an agent of the region north on this machine, with a gossip key, a log
// file, access control and no token yet. OIDC_PROVIDER is that of an OpenID Connect provider where
// everybody is signed in.
//
// The program fails unless every method of the library that makes a request is called by a subject that
// passes: see coverage.go.
package main

import (
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"github.com/hashicorp/nomad/api"
)

// A subject is a part of the API, with the function that calls all of it.
type subject struct {
	name string
	run  func(*api.Client)
}

// They run in this order. The first one gives the client its token.
var subjects = []subject{
	{"bootstrap", bootstrap},
	{"policies", policies},
	{"tokens", tokens},
	{"one-time tokens", oneTimeTokens},
	{"roles", roles},
	{"auth methods", authMethods},
	{"binding rules", bindingRules},
	{"login with a JWT", loginWithJWT},
	{"login with OpenID Connect", loginWithOIDC},
	{"introduction tokens", introductionTokens},
	{"namespaces", namespaces},
	{"quotas", quotas},
	{"variables", variables},
	{"locks", locks},
	{"keyring", keyring},
	{"jobs", jobs},
	{"allocations", allocations},
	{"garbage collection", collection},
	{"task schedules", taskSchedules},
	{"files", files},
	{"unblocking", unblocking},
	{"deployments", deployments},
	{"differences", differences},
	{"versions", versions},
	{"launches", launches},
	{"catalog", catalog},
	{"evaluations", evaluations},
	{"host volumes", hostVolumes},
	{"volume claims", volumeClaims},
	{"CSI reads", csiReads},
	{"CSI writes", csiWrites},
	{"Sentinel", sentinel},
	{"recommendations", recommendations},
	{"licenses", licenses},
	{"agent", agent},
	{"members", members},
	{"servers", servers},
	{"gossip keys", gossipKeys},
	{"monitor", monitor},
	{"log export", logExport},
	{"host", host},
	{"CPU profile", cpuProfile},
	{"named profiles", namedProfiles},
	{"trace", trace},
	{"schedulers", schedulers},
	{"raw requests", rawRequests},
	{"upgrade check", upgradeCheck},
	{"node identity", nodeIdentity},
	{"node clients", nodeClients},
	{"operator", operator},
	{"pools", pools},
	{"nodes", nodes},
}

func main() {
	client := as(&api.ACLToken{})
	failed := 0
	for _, subject := range subjects {
		err := attempt(subject, client)
		coverage.endSubject(err == nil)
		if err != nil {
			failed++
			fmt.Printf("FAILED %s: %v\n", subject.name, err)
		} else {
			fmt.Printf("ok     %s\n", subject.name)
		}
	}
	if complete := coverage.report(); failed > 0 || !complete {
		os.Exit(1)
	}
}

// attempt runs a subject until its first difference.
func attempt(subject subject, client *api.Client) (err error) {
	defer func() {
		switch found := recover().(type) {
		case nil:
		case difference:
			err = found
		default: // such as a field that is missing in a response
			err = fmt.Errorf("%v\n%s", found, debug.Stack())
		}
	}()
	debug.SetTraceback("all")
	defer time.AfterFunc(90*time.Second, func() { panic(subject.name + " does not end") }).Stop()
	subject.run(client)
	return nil
}
