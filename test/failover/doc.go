// Package failover tests automatic fail-over with real processes. Each has a network namespace of its own, which no
// packet leaves. The tests have the build tag failover, and need root, /dev/net/tun, /dev/fuse and iproute2:
// make auto-failover.
package failover
