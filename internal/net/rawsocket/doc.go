// Package rawsocket reads and writes non-blocking sockets without telling the Go scheduler about the
// system calls.
//
// The runtime treats every system call of package net as one that may block. When a call outlasts a tick
// of its monitor thread, as a write to a local peer often does, it hands the processor to another thread
// and keeps the monitor polling every 20 µs. A busy server then spends a tenth of its CPU time on
// context switches. Socket calls never block, so they can skip this.
package rawsocket
