package enroll

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// A token's text is the prefix, the claims as JSON in base64, a dot, and their HMAC under the authority's key.
const (
	tokenPrefix  = "sluice1-"
	macBytes     = 16
	maxTokenSize = 8 << 10

	// edgePlaceholder in a topic stands for the id of the edge that joins.
	edgePlaceholder = "{edge}"
)

// The topics that an edge receives by default are CommandTopic, and CommandsOf followed by its id.
const (
	CommandTopic = "commands"
	CommandsOf   = CommandTopic + "-"
)

// Claims are what a token allows.
type Claims struct {
	Addresses []string `json:"a"`           // host:port of the gateways
	Edge      string   `json:"i,omitempty"` // empty: any id that is free
	Uses      int      `json:"u"`
	Expires   int64    `json:"e"` // Unix seconds
	Send      []string `json:"s,omitempty"`
	Receive   []string `json:"r,omitempty"`
	// SendGiven and ReceiveGiven mark the lists that a flag has set; see Keeps.
	SendGiven    bool `json:"sg,omitempty"`
	ReceiveGiven bool `json:"rg,omitempty"`

	// Authority.NewToken sets these.
	Authority Fingerprint `json:"f"`
	Nonce     string      `json:"n"`
}

// A Token lets edges join. It is a secret.
type Token struct {
	Claims
	signed []byte
	mac    []byte
}

// IsToken reports whether a text is meant to be a token. No edge id is that long.
func IsToken(text string) bool {
	return strings.Contains(tokenCharacters(text), tokenPrefix) && len(text) > 64
}

// NewToken signs claims. The core keeps nothing of a token until it is used.
func (a *Authority) NewToken(c Claims) (*Token, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	c.Authority, c.Nonce = a.Fingerprint(), rand.Text()[:10]
	t := &Token{Claims: c}
	t.signed, _ = json.Marshal(c) // strings and numbers cannot fail
	t.mac = a.mac(t.signed)
	if len(t.Text()) > maxTokenSize {
		return nil, fmt.Errorf("a token has at most %d bytes; use prefixes such as plant-* for many topics", maxTokenSize)
	}
	return t, nil
}

func (a *Authority) mac(claims []byte) []byte {
	h := hmac.New(sha256.New, a.key.Seed())
	h.Write(claims)
	return h.Sum(nil)[:macBytes]
}

func (c *Claims) check() error {
	if len(c.Addresses) == 0 || c.Uses < 1 {
		return errors.New("a token needs an address and at least one use")
	}
	if err := cargo.CheckEdge(c.Edge); err != nil && c.Edge != "" {
		return err
	}
	return checkTopics(slices.Concat(c.Send, c.Receive))
}

func checkTopics(topics []string) error {
	for _, topic := range topics {
		name := strings.TrimSuffix(strings.ReplaceAll(topic, edgePlaceholder, "edge"), "*")
		if err := message.ValidateTopic(name); err != nil && topic != "*" {
			return fmt.Errorf("%q is no topic, and no prefix with * at its end: %w", topic, err)
		}
	}
	return nil
}

// notOfTokens matches what terminals, editors and mail put around a token and into it.
var notOfTokens = regexp.MustCompile(`[^\w.-]+`)

// tokenCharacters returns the characters of a text that can be part of a token. That also drops the mark and the NULs of UTF-16.
func tokenCharacters(text string) string {
	return notOfTokens.ReplaceAllString(text, "")
}

// ParseToken decodes the one token in a text, which may be wrapped, quoted, in JSON or in UTF-16. Only its authority
// can verify it. Errors do not quote the text.
func ParseToken(text string) (*Token, error) {
	_, rest, ok := strings.Cut(tokenCharacters(text), tokenPrefix)
	if !ok {
		return nil, errors.New("this is not a token of 'sluice edge token', which begins with " + tokenPrefix)
	}
	claims, mac, _ := strings.Cut(rest, ".")
	if strings.Contains(mac, tokenPrefix) {
		return nil, errors.New("the text has more than one token; keep only one")
	}
	mac = mac[:min(len(mac), encoding.EncodedLen(macBytes))]
	var t Token
	var claimsErr, macErr error
	t.signed, claimsErr = encoding.DecodeString(claims)
	t.mac, macErr = encoding.DecodeString(mac)
	if claimsErr != nil || macErr != nil || len(t.mac) != macBytes || json.Unmarshal(t.signed, &t.Claims) != nil || t.check() != nil {
		return nil, errors.New("the token is incomplete or damaged; copy it again")
	}
	return &t, nil
}

// Text returns the form that users copy.
func (t *Token) Text() string {
	return tokenPrefix + encoding.EncodeToString(t.signed) + "." + encoding.EncodeToString(t.mac)
}

// ID identifies the token without revealing it.
func (t *Token) ID() string {
	sum := sha256.Sum256(t.signed)
	return shortID(encoding.EncodeToString(sum[:]))
}

// expired reports whether the token admits no more edges.
func (t *Token) expired(now time.Time) bool { return now.Unix() > t.Expires }

// topicsOf fills in an edge's id. Topics cannot have dots, and replacing those could give two edges one topic, so a
// pattern with such an id matches nothing.
func topicsOf(patterns []string, edge string) []string {
	topics := slices.Clone(patterns)
	for i, pattern := range patterns {
		topics[i] = strings.ReplaceAll(pattern, edgePlaceholder, edge)
	}
	return topics
}
