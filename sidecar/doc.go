// Package sidecar is the role that takes local traffic into a spool and
// forwards it.
//
// It composes the inputs below it with an upstream.Router:
//
//	web, mqtt, syslog, tail, downlink ─▶ ingest ─▶ the broker's engine ─▶ spool ─▶ upstream
//
// A message is acknowledged when it has reached the level of its stream, and held until
// every route has passed it. status reports on all parts.
package sidecar
