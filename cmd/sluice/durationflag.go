package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/text/timespan"
)

// durationValue is a flag that accepts the same durations as the configuration, including days.
type durationValue time.Duration

func (v *durationValue) Type() string { return "duration" }

func (v *durationValue) String() string { return time.Duration(*v).String() }

func (v *durationValue) Set(text string) error {
	d, err := timespan.Parse(text)
	*v = durationValue(d)
	return err
}

func durationVar(cmd *cobra.Command, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	cmd.Flags().Var((*durationValue)(p), name, usage)
}

func durationFlag(cmd *cobra.Command, name string, value time.Duration, usage string) *time.Duration {
	p := new(time.Duration)
	durationVar(cmd, p, name, value, usage)
	return p
}
