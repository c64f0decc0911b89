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
	remedy string // what to do if a connection to an upstream fails so; may be empty
}

// newPhrase matches whole clauses, so that the name of a topic or a file is not taken for a cause.
func newPhrase(plain, remedy string, patterns ...string) phrase {
	return phrase{regexp.MustCompile(`^(?:` + strings.Join(patterns, "|") + `)$`), plain, remedy}
}

const (
	checkLink       = "Check the link, the server and its address."
	checkName       = "Check the name in the address, this host's DNS and the link."
	checkAuthority  = "Check that the address leads to the right server, and name a private authority in tls.ca."
	checkClock      = "Check this host's clock, or renew the server's certificate."
	checkLogin      = "Correct the upstream's user and password, token or credentials, or the user at the server."
	checkHostName   = "Dial a name that the server's certificate lists, or give the server a certificate for this name."
	giveCertificate = "Set the upstream's tls.cert and tls.key to a certificate that the server trusts."
	checkPort       = "Check the port in the address, and whether the server has TLS turned on."
	admitEdge       = "The core has to let this edge in; see join-needed."
	createTopic     = "Create the topic at the upstream."
	freeSpace       = "Free space on that disk."
	checkDisk       = "Check that disk and how it is mounted."
)

var phrases = []phrase{
	newPhrase("connection refused by PEER", checkLink, `connection refused`),
	newPhrase("the name $1 was not found", checkName, `lookup (\S+)(?: on \S+)?`),
	newPhrase("the network has no path to PEER", checkLink, `no route to host`, `network is (unreachable|down)`, `host is down`),
	newPhrase("PEER does not respond in time", checkLink, `i/o timeout`, `connection timed out`, `no answer in time`,
		`no acknowledgement( (from|after|within) .*)?`),
	newPhrase("the attempt has timed out", "", `context deadline exceeded`),
	newPhrase("the connection to PEER was closed", "", `connection reset by peer`, `broken pipe`, `use of closed network connection`),

	newPhrase("the certificate of PEER is from an authority that this host does not trust", checkAuthority, `certificate signed by unknown authority.*`),
	newPhrase("the certificate of PEER has expired or is not yet valid", checkClock, `certificate has expired or is not yet valid`),
	newPhrase("the certificate of PEER is for another name", checkHostName, `certificate is valid for .*`, `certificate is not valid for any names.*`,
		`cannot validate certificate for .*`),
	newPhrase("PEER wants a client certificate that it trusts", giveCertificate, `(bad|expired|unknown) certificate( authority)?`, `certificate required`),
	newPhrase("PEER does not speak TLS", checkPort, `first record does not look like a TLS handshake`),

	newPhrase("PEER rejects the login", checkLogin, `the signature does not fit`, `(?i:authorization violation)`, `bad user name or password.*`,
		`SASL_AUTHENTICATION_FAILED`, `\S+ responds with 401 Unauthorized`, `the server rejects the connection: not authorized.*`,
		`password authentication failed for user .*`),
	newPhrase("the core refuses this edge", admitEdge, `revoked`, `cloned`, `join denied`),
	newPhrase("$1", "", `(\S+ responds with \d{3} [A-Za-z ]+)`), // the body is a detail, whatever errors it quotes
	newPhrase("the topic does not exist there", createTopic, `TOPIC_NOT_EXIST`),

	newPhrase("the disk is full", freeSpace, `no space left on device`, `disk quota exceeded`, `no space left for .*`,
		`\d+ bytes (above the reserve are )?free on the disk of .*`),
	newPhrase("the store has reached max_bytes, and $1", "", `limit of \d+ bytes reached for .* \(\d+ used\) and (.*)`),
	newPhrase("the disk is read-only", checkDisk, `read-only file system`),
	newPhrase("the disk reports an I/O error", checkDisk, `input/output error`),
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
	p, clause := findPhrase(chain)
	if p == nil {
		return "", false
	}
	peer, _ := lastPeer(chain)
	return p.clause.ReplaceAllString(clause, strings.ReplaceAll(p.plain, "PEER", peer)), true
}

// findPhrase returns the phrase that matches the last clause of a chain or else the last two, and the text that it matches.
func findPhrase(chain []string) (*phrase, string) {
	for n := 1; n <= min(2, len(chain)); n++ {
		text := advice.ReplaceAllString(strings.Join(chain[len(chain)-n:], separator), "")
		if words, quoted := strings.CutPrefix(text, "«"); quoted {
			text = clauses(strings.TrimSuffix(words, "»"))[0]
		}
		for i := range phrases {
			if phrases[i].clause.MatchString(text) {
				return &phrases[i], text
			}
		}
	}
	return nil, ""
}

// Remedy returns what to do about a failed connection to an upstream, or "" if its chain of errors has no known cause.
func Remedy(text string) string {
	text, _, _ = strings.Cut(text, " (attempts are ") // a link adds that while it holds back logins
	chain := clauses(text)
	for i := range chain {
		if p, _ := findPhrase(chain[:i+1]); p != nil {
			return p.remedy
		}
	}
	return ""
}

// lastPeer returns the innermost address in a chain, or "the server" if it names none.
func lastPeer(chain []string) (peer string, named bool) {
	for _, clause := range slices.Backward(chain) {
		found := address.FindAllStringSubmatch(advice.ReplaceAllString(clause, ""), -1) // or it may name the next server
		if len(found) > 0 {
			last := found[len(found)-1]
			return last[1] + last[2], true
		}
	}
	return "the server", false
}
