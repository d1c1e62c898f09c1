package main

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/nomad/api"
)

// The methods that make no request, apart from those that only return a handle.
var local = []string{
	"Client.Address", "Client.Close", "Client.SetNamespace", "Client.SetRegion", "Client.SetSecretID",
	"Locks.LockTTL",
}

// isHandle tells whether a type, such as *api.Jobs, has something with which it can make requests.
func isHandle(pointer reflect.Type) bool {
	if pointer.Kind() != reflect.Pointer || pointer.Elem().Kind() != reflect.Struct {
		return false
	}
	for field := range pointer.Elem().Fields() {
		if field.Type == reflect.TypeFor[*api.Client]() || field.Type == reflect.TypeFor[api.Locker]() {
			return true
		}
	}
	return false
}

// isPromoted tells whether a handle has a method from a type that it embeds: options, or another
// handle, which is listed itself.
func isPromoted(handle reflect.Type, method string) bool {
	for field := range handle.Elem().Fields() {
		if _, found := reflect.PointerTo(field.Type).MethodByName(method); found && field.Anonymous {
			return true
		}
	}
	return false
}

// methods lists what makes requests in the client and in all handles that can be reached from it.
func methods() (found []string) {
	handles := []reflect.Type{reflect.TypeFor[*api.Client]()}
	for at := 0; at < len(handles); at++ {
		for method := range handles[at].Methods() {
			name := handles[at].Elem().Name() + "." + method.Name
			if method.Type.NumOut() > 0 && isHandle(method.Type.Out(0)) {
				if !slices.Contains(handles, method.Type.Out(0)) {
					handles = append(handles, method.Type.Out(0))
				}
			} else if !slices.Contains(local, name) && !isPromoted(handles[at], method.Name) {
				found = append(found, name)
			}
		}
	}
	slices.Sort(found)
	return found
}

// An outcome is how a call ended. A method has the greatest one of its calls.
type outcome int

const (
	missing outcome = iota
	// An error that Nomad returns, too.
	expectedError
	// An error that names a feature which Tumen lacks.
	unsupported
	succeeded
)

type call struct {
	method  string
	outcome outcome
}

// A recorder notes which methods of the library make requests.
type recorder struct {
	mutex sync.Mutex
	// Those of the current subject, which count only if it passes.
	calls   []call
	checked map[string]outcome
}

var coverage = recorder{checked: map[string]outcome{}}

var exportedMethod = regexp.MustCompile(`nomad/api\.\(\*([A-Z]\w*)\)\.([A-Z]\w*)`)

// note is the Proxy function of all clients: the only hook that the library keeps for WebSockets and
// for connections to nodes. A request counts for the outermost method in the stack, the one that a
// subject has called.
func (r *recorder) note(*http.Request) (*url.URL, error) {
	if frames := exportedMethod.FindAllStringSubmatch(string(debug.Stack()), -1); frames != nil {
		outermost := frames[len(frames)-1]
		r.mutex.Lock()
		defer r.mutex.Unlock()
		r.calls = append(r.calls, call{outermost[1] + "." + outermost[2], succeeded})
	}
	return nil, nil
}

// lastWas corrects the outcome of the last call.
func (r *recorder) lastWas(result outcome) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.calls[len(r.calls)-1].outcome = result
}

func (r *recorder) endSubject(passed bool) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if passed {
		for _, call := range r.calls {
			r.checked[call.method] = max(r.checked[call.method], call.outcome)
		}
	}
	r.calls = nil
}

// report prints the totals, and tells whether every method was checked.
func (r *recorder) report() bool {
	all, by := methods(), map[outcome][]string{}
	for _, method := range all {
		by[r.checked[method]] = append(by[r.checked[method]], method)
	}
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(r.checked)), func(method string) bool {
		return slices.Contains(all, method)
	})
	list := func(title string, methods []string) {
		if len(methods) > 0 {
			fmt.Printf("%s: %s\n", title, strings.Join(methods, ", "))
		}
	}
	list("right, but checked only with an error", by[expectedError])
	list("refused by name", by[unsupported])
	list("MISSING, not called by a subject that passed", by[missing])
	list("NOT LISTED, although they make requests", unknown)
	fmt.Printf("%d methods: %d right, %d refused by name, %d missing\n",
		len(all), len(by[succeeded])+len(by[expectedError]), len(by[unsupported]), len(by[missing]))
	return len(by[missing]) == 0 && len(unknown) == 0
}
