package configs

import (
	"errors"
	"regexp"
	"testing"

	"github.com/sluicemq/sluice/internal/net/listen"
)

// A key counts as a listener's by its name or by its description.
func TestTableHasEveryListenKey(t *testing.T) {
	named := regexp.MustCompile(`[._](listen|tcp|udp|unix|unix\.path|socket)$`)
	described := regexp.MustCompile(`(?i)^[^.]*(listen address|path of (a|the)( \w+)? socket)`)
	comments, found := fieldComments(t), 0
	for _, d := range allDeclarations() {
		if d.kind != text || !named.MatchString(d.path) && !described.MatchString(comments[d.owner+"."+d.field]) {
			continue
		}
		found++
		if !listen.IsKey(d.path) {
			t.Errorf("%s has no row in listen.Table", d.path)
		}
	}
	if found != len(listen.Table) {
		t.Errorf("found %d listen keys, but the table has %d rows", found, len(listen.Table))
	}
}

func TestTableNamesOnlyKeysThatExist(t *testing.T) {
	for _, s := range listen.Table {
		for field, used := range map[string]bool{s.Field: true, "tls": s.TLS, "advertise": s.Advertises} {
			if used && newSchema().lookup(join(s.Section, field)) == nil {
				t.Errorf("%s has no key %s", s.Section, field)
			}
		}
	}
}

func TestSharedSocketIsReportedOnce(t *testing.T) {
	_, err := Loader{Set: []string{"sidecar.inputs.rocketmq.unix.path=/s", "sidecar.inputs.http.unix.path=/s"}}.Load()
	if problems, _ := errors.AsType[Problems](err); len(problems) != 1 {
		t.Errorf("want one problem, have: %v", err)
	}
}

func TestValidateListeners(t *testing.T) {
	const syslog = "sidecar.inputs.syslog."
	validate(t, []validation{
		{"one port for TCP and UDP", []string{syslog + "tcp=127.0.0.1:514", syslog + "udp=127.0.0.1:514"}, ""},
		{"one file for streams and datagrams", []string{syslog + "unix=/s", "sidecar.inputs.mqtt.listen=unix:/s"}, "is already used by"},
		{"port of an absent role", []string{"roles=namesrv", "admin.listen=127.0.0.1:10911"}, ""},
		{"port of disabled replication", []string{"admin.listen=127.0.0.1:10912"}, ""},
		{"admin on the VIP port", []string{"admin.listen=127.0.0.1:10909"}, ""},
		{"gateway on the VIP port", []string{"gateway.listen=127.0.0.1:10909"}, ""},
		{"gRPC on the VIP port", []string{"grpc.listen=127.0.0.1:10909"}, ""},
	})
}
