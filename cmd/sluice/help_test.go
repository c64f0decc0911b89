package main

import (
	"strings"
	"testing"
)

func TestHelpShowsBooleanFlagsAsSwitches(t *testing.T) {
	for _, args := range [][]string{{"--help"}, {"acl", "grant", "--help"}, {"help", "status"}} {
		if help := call(t, nil, args...).out; !strings.Contains(help, "--help ") || strings.Contains(help, "[=true") {
			t.Errorf("%q prints:\n%s", args, help)
		}
	}
}
