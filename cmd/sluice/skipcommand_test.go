package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestSkipCommandIsCompletedInAnyWords(t *testing.T) {
	cmd := new(cobra.Command)
	ctl := addControlFlags(cmd)
	fixture.Must(t, cmd.Flags().Set("data", "/var/edge"))
	for _, command := range []string{
		"sluice upstream skip core --topic t --queue 0 --offset 17",
		"sluice upstream skip core --topic 'a|b' --queue 0 --offset 17 --generation 2",
	} {
		for _, wording := range []string{"make it a dead letter with: %s", "%s\nmore follows", "run '%s' to go on"} {
			got := ctl.completeError(fmt.Errorf(wording, command)).Error()
			if want := strings.Replace(wording, "%s", command+" --data /var/edge", 1); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}
