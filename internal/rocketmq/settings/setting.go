// Package settings lets operators change what a role is set to while it runs, by the names
// that Apache RocketMQ gives (requests 25 and 318), and keeps it for the next start.
//
// Only what a role lists can change. The configuration file stays as its owner wrote it;
// what was changed stands in a file of its own and counts until the configuration gives the
// setting another value than it had at the time.
package settings

import (
	"fmt"
	"strconv"
)

// A Kind is a setting's name and which values it takes.
type Kind[T comparable] struct {
	Name   string
	parse  func(text string) (T, error)
	format func(T) string
}

// Switch is the kind of a setting that is on or off.
func Switch(name string) Kind[bool] {
	return Kind[bool]{Name: name, format: strconv.FormatBool, parse: func(text string) (bool, error) {
		if text != "true" && text != "false" {
			return false, fmt.Errorf("%s=%.64q: want true or false", name, text)
		}
		return text == "true", nil
	}}
}

// Number is the kind of a setting that is a whole number between two others.
func Number(name string, least, most int64) Kind[int64] {
	return Kind[int64]{Name: name, format: func(n int64) string { return strconv.FormatInt(n, 10) }, parse: func(text string) (int64, error) {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < least || n > most {
			return 0, fmt.Errorf("%s=%.64q: want a whole number from %d to %d", name, text, least, most)
		}
		return n, nil
	}}
}

// A Setting is one that can change now.
type Setting struct {
	name  string
	value func() string
	check func(text string) error
	set   func(text string) error
}

// Live makes a Setting of what reads a value and what changes it. set is told only values
// that the kind takes, one at a time; after an error the old value must stand.
func (k Kind[T]) Live(value func() T, set func(T) error) Setting {
	return Setting{
		name:  k.Name,
		value: func() string { return k.format(value()) },
		check: func(text string) error { _, err := k.parse(text); return err },
		set: func(text string) error {
			v, err := k.parse(text)
			if err != nil {
				return err
			}
			return set(v)
		},
	}
}

// At returns the value that a setting starts with: what an operator has changed it to, or
// what the configuration says.
func (k Kind[T]) At(t *Table, configured T) T {
	text, ok := t.begin(k.Name, k.format(configured))
	if !ok {
		return configured
	}
	v, err := k.parse(text)
	if err != nil {
		t.forget(k.Name, err)
		return configured
	}
	return v
}
