package configs

import "testing"

func TestValidateStreams(t *testing.T) {
	one := func(keys string) []string {
		return []string{"sidecar.streams=[{name: a, topics: ['a*'], " + keys + "}]"}
	}
	validate(t, []validation{
		{"good", one("ack: upstream, ack_timeout: 1s, max_bytes: 1GiB, max_age: 1h, ttl: 2h, when_full: block, block_for: 1s, retain_for: [g]"), ""},
		{"default changed", []string{"sidecar.streams=[{name: default, when_full: drop-oldest}]"}, ""},
		{"no topics", []string{"sidecar.streams=[{name: a}]"}, "at least one pattern"},
		{"unknown level", one("ack: fsync"), "is not one of memory, written, flushed, upstream"},
		{"unknown overflow", one("when_full: drop"), "drop-oldest"},
		{"deadline without effect", one("block_for: 1s"), "no effect without when_full: block"},
		{"timeout without effect", one("ack_timeout: 1s"), "no effect without ack: upstream"},
		{"age without effect", one("max_age: 2h, ttl: 1h"), "max_age has no effect"},
		{"larger than the store", one("max_bytes: 11GiB"), ""},
		{"larger than a store without compression", append(one("max_bytes: 11GiB"), "sidecar.compress_backlog=false"), "no effect in a store of 10GiB"},
		{"hidden by another", one("ttl: 1h}, {name: b, topics: [ab]"), `stream "a" before it has "ab"`},
		{"name twice", one("ttl: 1h}, {name: a, topics: [b]"), "another stream has it"},
		{"removed and there", append(one("ttl: 1h"), "sidecar.removed_streams.discard=a"), "it is there"},
		{"removed twice", []string{"sidecar.removed_streams={drain: [a], discard: [a]}"}, "named twice"},
	})
}
