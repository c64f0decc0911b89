package main

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/text/timespan"
)

// Placeholders for the help of a positionFlag.
const (
	timeForms   = "`first|last|TIME`"
	offsetForms = "`first|last|TIME|OFFSET`"
)

// A positionFlag is the value of every flag that takes a position or a time.
type positionFlag struct {
	timespan.Position
	text     string // as typed; empty if the flag has no value
	typeName string
	offsets  bool // the flag accepts an offset
}

// addPositionFlag adds a flag and describes the grammar in the command's help. The flag accepts offsets if its usage
// contains offsetForms. The form of the default value decides its type, which released flags must keep.
func addPositionFlag(cmd *cobra.Command, name, value, usage string) *positionFlag {
	f := &positionFlag{typeName: "string", offsets: strings.Contains(usage, offsetForms)}
	switch value {
	case "0":
		f.typeName = "int64"
	case "0s":
		f.typeName = "duration"
	}
	_ = f.Set(value) // a constant
	cmd.Flags().Var(f, name, usage)
	if !strings.Contains(cmd.Long, timespan.PositionHelp) {
		cmd.Long += "\n\n" + timespan.PositionHelp
	}
	return f
}

func (f *positionFlag) Type() string { return f.typeName }

func (f *positionFlag) String() string { return f.text }

func (f *positionFlag) Set(text string) (err error) {
	f.text, f.Position = text, timespan.Position{}
	if text == "" {
		return nil
	}
	if offset, err := strconv.ParseInt(text, 0, 64); err == nil && f.typeName == "int64" {
		text = strconv.FormatInt(offset, 10) // such flags also accept 0x10 and 1_000
	}
	if f.Position, err = timespan.ParsePosition(text, time.Now()); err != nil || f.Kind != timespan.AtOffset || f.offsets {
		return err
	}
	if f.Offset > 0 {
		return errors.New("this flag takes no offset; give an age its unit, as in 15m, and write a date as 2026-03-01")
	}
	f.Position = timespan.Position{Kind: timespan.AtTime, Time: time.Now()} // an age of 0 needs no unit
	return nil
}

// isZero reports whether the value is 0, with or without a unit. Some flags give that a meaning of their own.
func (f *positionFlag) isZero() bool {
	age, err := timespan.Parse(f.text)
	return err == nil && age == 0 || f.Kind == timespan.AtOffset && f.Offset == 0
}
