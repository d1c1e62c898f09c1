package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"
)

// A difference from what Nomad returns. It ends its subject.
type difference string

func (d difference) Error() string { return string(d) }

func fail(format string, args ...any) {
	// The line of the subject, which is the first one outside of this file.
	for skip := 1; ; skip++ {
		_, file, line, ok := runtime.Caller(skip)
		if name := filepath.Base(file); !ok || name != "check.go" {
			panic(difference(fmt.Sprintf("%s:%d: ", name, line) + fmt.Sprintf(format, args...)))
		}
	}
}

// read returns the value of a call that must succeed.
func read[T, Meta any](value T, _ Meta, err error) T {
	if err != nil {
		fail("%v", err)
	}
	return value
}

// done checks that a call without a value succeeds.
func done(_ *api.WriteMeta, err error) {
	if err != nil {
		fail("%v", err)
	}
}

// value is read for a call without metadata.
func value[T any](value T, err error) T {
	return read(value, 0, err)
}

// ok is done for a call without metadata.
func ok(err error) {
	done(nil, err)
}

// eventually waits until a condition holds.
func eventually(what string, condition func() bool) {
	for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(50 * time.Millisecond) {
		holds(time.Now().Before(deadline), what)
	}
}

// refused returns the status and the text with which a call fails.
func refused[T, Meta any](_ T, _ Meta, err error) string {
	return refusal(err)
}

// notDone is refused for a call without a value.
func notDone(_ *api.WriteMeta, err error) string {
	return refusal(err)
}

func refusal(err error) string {
	var response api.UnexpectedResponseError
	if !errors.As(err, &response) {
		fail("this must be refused by the agent, but the error is: %v", err)
	}
	coverage.lastWas(expectedError)
	return fmt.Sprintf("%d %s", response.StatusCode(), response.Body())
}

// refusedByName checks that a call fails with an error that names a feature which Tumen lacks.
func refusedByName(feature string, err error) {
	holds(err != nil, "it is refused")
	contains(err.Error(), feature)
	coverage.lastWas(unsupported)
}

// errorOf returns the error of a call with a value and metadata.
func errorOf[T, Meta any](_ T, _ Meta, err error) error { return err }

// writeError is errorOf for a call without a value.
func writeError(_ *api.WriteMeta, err error) error { return err }

func equal(got, want any) {
	if !reflect.DeepEqual(got, want) {
		fail("got %+v, want %+v", got, want)
	}
}

func holds(condition bool, what string) {
	if !condition {
		fail("not true: %s", what)
	}
}

// contains checks a text of which the rest may differ from Nomad's.
func contains(text, part string) {
	if !strings.Contains(text, part) {
		fail("got %q, want it to contain %q", text, part)
	}
}

// names returns a name of each element.
func names[T any](all []T, name func(T) string) []string {
	found := []string{}
	for _, one := range all {
		found = append(found, name(one))
	}
	return found
}
