// Package enroll gives each edge a certificate that is its identity at the core.
//
//	Authority ─signs─▶ Token ─▶ Member ══ mutual TLS ══▶ gateway ─ Request ─▶ each master's table of enrollments
//
// A certificate says who an edge is and which topics it may use. Whether it still counts is up to the brokers'
// tables (package broker/access), so an expired one can be renewed, and an edge needs no clock: the gateway tells it
// when to renew.
//
// An edge replaces its key when its certificate is renewed for its age or for a new authority. The key before stays
// valid, so a recent backup works. No refusal is final: the edge keeps trying.
package enroll
