// Package proxies runs a sidecar behind Debian's tinyproxy, and a core and a NATS server behind nginx with the
// configuration that docs/reference/security.md gives. It also manages a fleet through such proxies.
// It needs the tag system, and root for a private /etc/hosts.
package proxies
