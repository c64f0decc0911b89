// Package identity has the parts of two checks that senders and receivers share: whether a message is
// going round a ring of sidecars, and whether two live processes use one edge id.
package identity
