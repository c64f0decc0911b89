package health

import (
	"strings"
	"testing"
)

const (
	routeCall = "upstream unavailable: route of readings: name server core:9876: GET_ROUTEINFO_BY_TOPIC to core:9876: no answer: call core:9876: "
	connect   = "upstream unavailable: cannot connect to hub:443: "
	handshake = connect + "TLS handshake with hub:443: tls: failed to verify certificate: x509: "
)

func TestAChainOfErrorsBecomesItsPlainReason(t *testing.T) {
	for _, tt := range []struct{ chain, want string }{
		{routeCall + "request not sent: dial tcp 10.0.0.1:9876: connect: connection refused", "connection refused by 10.0.0.1:9876"},
		{"cannot connect to PostgreSQL at a:1: connection refused; cannot use PostgreSQL at b:2: it is a standby", "connection refused by a:1"},
		{routeCall + "request sent, outcome unknown: no answer in time", "core:9876 does not respond in time"},
		{routeCall + "connection lost: read tcp [::1]:47684->[::2]:3: read: connection reset by peer", "the connection to [::2]:3 was closed"},
		{routeCall + "request not sent: something new", "name server core:9876: something new"},
		{routeCall + "the gateway cannot reach a name server: dial tcp 10.0.0.2:1: i/o timeout",
			"the gateway cannot reach a name server: 10.0.0.2:1 does not respond in time"},
		{`route of a: NO_PERMISSION: the signature does not fit: there is no user "x", or the secret key is another`, "the server rejects the login"},
		{"route of a: NO_PERMISSION: User:x has no permission to access Topic:a", "User:x has no permission to access Topic:a"},
		{"route of a: topic has no route: TOPIC_NOT_EXIST: No topic route info in name server for the topic: a", "the topic does not exist there"},
		{connect + "dial tcp: lookup hub on 10.0.0.53:53: no such host", "the name hub was not found"},
		{connect + "dial tcp: lookup hub on [::1]:53: read udp [::1]:4->[::1]:53: read: connection refused", "the name hub was not found"},
		{connect + "the server rejects the connection: bad user name or password (0x86)", "hub:443 rejects the login"},
		{connect + "remote error: tls: certificate required", "hub:443 wants a client certificate that it trusts"},
		{handshake + "certificate signed by unknown authority", "the certificate of hub:443 is from an authority that this host does not trust"},
		{handshake + "certificate is valid for a, not hub", "the certificate of hub:443 is for another name"},
		{handshake + "certificate has expired or is not yet valid: current time 1970-01-01T00:00:09Z is before 2026-01-01T00:00:00Z",
			"the certificate of hub:443 has expired or is not yet valid"},
		{"upstream unavailable: not connected to nats://hub:4222: nats: Authorization Violation", "hub:4222 rejects the login"},
		{"upstream unavailable: hub:80 responds with 401 Unauthorized", "hub:80 rejects the login"},
		{"upstream unavailable: hub:80 responds with 502 Bad Gateway: dial tcp db:1: connection refused", "hub:80 responds with 502 Bad Gateway"},
		{"upstream unavailable: broker k:9092: EOF; check the port", "the connection to k:9092 was closed; check the port"},
		{`broker k:9092 rejects the login with PLAIN: SASL_AUTHENTICATION_FAILED: "failed: wrong"`, "k:9092 rejects the login"},
		{"write /data/x: no space left on device", "the disk is full"},
		{"3788800 bytes free on the disk of /d, 4194304 are kept in reserve (log of 4776161 bytes)", "the disk is full"},
		{"limit of 1000 bytes reached for /d (999 used) and nothing can be deleted", "the store has reached max_bytes, and nothing can be deleted"},
		{connect + "the server rejects the connection: not authorized (0x87)", "hub:443 rejects the login"},
		{"hub:80 responds with 500 Oops: «no; fix this: iban»; the queue waits", "hub:80 responds with 500 Oops; the queue waits"},
		{"hub:80 responds with 500 Oops: «no; fix this: cut o", "hub:80 responds with 500 Oops"},
		{"a: b: c: d: «e: f: g»", "d: «e: f: g»"},
		{"hub:1 has rejected the login: NO_PERMISSION: «the signature does not fit: there is no user»", "hub:1 rejects the login"},
		{"a: b: c: d: e", "d: e"},
		{"a: b: it fails; do this: d: e", "b: it fails; do this"},
		{strings.Repeat("ä", 401), strings.Repeat("ä", 400) + "..."},
	} {
		got := Problem{Cause: "it is offline: " + tt.chain, Role: "broker"}.Explain()
		if got != (Explanation{"broker: it is offline: " + tt.want, tt.chain}) {
			t.Errorf("got %+v, want %q", got, tt.want)
		}
	}
}

func TestTheRemedyFitsTheCause(t *testing.T) {
	for chain, want := range map[string]string{
		connect + "dial tcp 10.0.0.1:443: connect: connection refused":            checkLink,
		connect + "dial tcp: lookup hub on [::1]:53: read: connection refused":    checkName,
		connect + "the server rejects the connection: not authorized (0x87)":      checkLogin,
		handshake + "certificate signed by unknown authority":                     checkAuthority,
		"hub:80 responds with 502 Bad Gateway: dial tcp db:1: connection refused": "",

		connect + "hub:80 responds with 401 Unauthorized (attempts are 1m41s apart; a reload tries at once)":            checkLogin,
		`cannot log in to PostgreSQL at db:5432 as «u»: «password authentication failed for user "u"» (SQLSTATE 28P01)`: checkLogin,

		handshake + "certificate is valid for a, not hub":                                         checkHostName,
		routeCall + "request not sent: gateway wss://core:9443: revoked: edge a has been revoked": admitEdge,

		"upstream unavailable: cannot write to /srv/pictures: no space left on device":                                        freeSpace,
		"upstream unavailable: cannot write to /srv/pictures: read-only file system; under systemd, add it to ReadWritePaths": checkDisk,

		"publish to a/b: not authorized (0x87)": "",
	} {
		if got := Remedy(chain); got != want {
			t.Errorf("%s: got %q, want %q", chain, got, want)
		}
	}
}

func TestAPlainProblemStaysAsItIs(t *testing.T) {
	for _, cause := range []string{
		"",
		"the file is not in force: a.yaml:1: lgo: unknown key; a.yaml:2: flush: want one of: sync, async",
		"dead letters of upstream core: 3",
		`the certificate "a: broken pipe: b" has expired (x: y: z: w)`,
		"the tail input: open /var/log/connection refused: permission denied",
		"the file is not in force: /etc/sluice.yaml:3: unexpected EOF",
		"the file is not in force: sluice.yaml:3: data: cannot change from a to b while running; restart to apply",
	} {
		got := Problem{Cause: cause}.Explain()
		if got != (Explanation{Sentence: cause}) {
			t.Errorf("%q became %+v", cause, got)
		}
	}
}

func TestTheDetailFollowsTheSentenceAndTheFix(t *testing.T) {
	l := List{Kind{Code: "down", Fix: "Start it."}.Problemf("", "it is offline: dial tcp a:1: connect: connection refused")}
	_, reason, lines := l.Summarize()
	const want = `       ! it is offline: connection refused by a:1
         [down] Start it.
         Detail: dial tcp a:1: connect: connection refused
`
	got := l.Render(lines)
	if got != want || reason != l[0].Cause {
		t.Errorf("got the reason %q and\n%s", reason, got)
	}
}
