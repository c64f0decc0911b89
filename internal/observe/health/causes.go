package health

import (
	"regexp"
	"slices"
	"strings"
)

// A phrase has the plain words for a cause that the system, a library or a server words in its own way.
type phrase struct {
	clause *regexp.Regexp
	plain  string // PEER stands for the peer's address, and $1 for the clause's first group
}

// newPhrase matches whole clauses, so that the name of a topic or a file is not taken for a cause.
func newPhrase(plain string, patterns ...string) phrase {
	return phrase{regexp.MustCompile(`^(?:` + strings.Join(patterns, "|") + `)$`), plain}
}

var phrases = []phrase{
	newPhrase("connection refused by PEER", `connection refused`),
	newPhrase("the name $1 was not found", `lookup (\S+)(?: on \S+)?`),
	newPhrase("the network has no path to PEER", `no route to host`, `network is (unreachable|down)`, `host is down`),
	newPhrase("PEER does not respond in time", `i/o timeout`, `connection timed out`, `no answer in time`,
		`no acknowledgement( (from|after|within) .*)?`),
	newPhrase("the attempt has timed out", `context deadline exceeded`),
	newPhrase("the connection to PEER was closed", `connection reset by peer`, `broken pipe`, `use of closed network connection`),

	newPhrase("the certificate of PEER is from an authority that this host does not trust", `certificate signed by unknown authority.*`),
	newPhrase("the certificate of PEER has expired or is not yet valid", `certificate has expired or is not yet valid`),
	newPhrase("the certificate of PEER is for another name", `certificate is valid for .*`, `certificate is not valid for any names.*`,
		`cannot validate certificate for .*`),
	newPhrase("PEER wants a client certificate that it trusts", `(bad|expired|unknown) certificate( authority)?`, `certificate required`),
	newPhrase("PEER does not speak TLS", `first record does not look like a TLS handshake`),

	newPhrase("PEER rejects the login", `the signature does not fit`, `(?i:authorization violation)`, `bad user name or password.*`,
		`SASL_AUTHENTICATION_FAILED`, `\S+ responds with 401 Unauthorized`),
	newPhrase("$1", `(\S+ responds with \d{3} [A-Za-z ]+)`), // the body is a detail, whatever errors it quotes
	newPhrase("the topic does not exist there", `TOPIC_NOT_EXIST`),

	newPhrase("the disk is full", `no space left on device`, `disk quota exceeded`),
	newPhrase("the disk is read-only", `read-only file system`),
	newPhrase("the disk reports an I/O error", `input/output error`),
}

// address matches host:port inside a clause. A file with a line number is a whole clause, and does not match.
var address = regexp.MustCompile(`(?:[ >]|//)((?:[\w.-]+|\[[\w:.%]+\]):\d+)\b|^(\S+:\d+) `)

// knownCause returns the plain words for the last clause of a chain, without its advice.
func knownCause(chain []string) (plain string, known bool) {
	clause := advice.ReplaceAllString(chain[len(chain)-1], "")
	if clause == "EOF" || clause == "unexpected EOF" { // without a peer, it is the end of a file
		peer, named := lastPeer(chain)
		return "the connection to " + peer + " was closed", named
	}
	for _, p := range phrases {
		if p.clause.MatchString(clause) {
			peer, _ := lastPeer(chain)
			return p.clause.ReplaceAllString(clause, strings.ReplaceAll(p.plain, "PEER", peer)), true
		}
	}
	return "", false
}

// lastPeer returns the innermost address in a chain, or "the server" if it names none.
func lastPeer(chain []string) (peer string, named bool) {
	for _, clause := range slices.Backward(chain) {
		found := address.FindAllStringSubmatch(clause, -1)
		if len(found) > 0 {
			last := found[len(found)-1]
			return last[1] + last[2], true
		}
	}
	return "the server", false
}
