// Calls an agent with Nomad's Go client, and checks what that returns.
//
// NOMAD_ADDR is the address of an agent with access control and without any token yet. OIDC_PROVIDER is
// that of an OpenID Connect provider where everybody is signed in.
//
// To cover more of the API, add a function to subjects.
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
	{"variables", variables},
	{"locks", locks},
	{"keyring", keyring},
	{"jobs", jobs},
	{"allocations", allocations},
	{"files", files},
	{"deployments", deployments},
	{"versions", versions},
	{"launches", launches},
	{"catalog", catalog},
	{"evaluations", evaluations},
	{"agent", agent},
	{"operator", operator},
	{"pools", pools},
	{"nodes", nodes},
}

func main() {
	client, err := api.NewClient(api.DefaultConfig())
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	failed := 0
	for _, subject := range subjects {
		if err := attempt(subject, client); err != nil {
			failed++
			fmt.Printf("FAILED %s: %v\n", subject.name, err)
		} else {
			fmt.Printf("ok     %s\n", subject.name)
		}
	}
	if failed > 0 {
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
		default:
			panic(found)
		}
	}()
	debug.SetTraceback("all")
	defer time.AfterFunc(90*time.Second, func() { panic(subject.name + " does not end") }).Stop()
	subject.run(client)
	return nil
}
