// Package signature signs requests and checks signatures, in the scheme that Apache RocketMQ's
// clients share since 4.4:
//
//	Signature = base64(HMAC-SHA1(secret key, values of the ext fields by key, body))
//
// The access key is one of the fields. A signature does not expire, and answers have none: on
// a network that others can read or write, the scheme needs TLS below it.
package signature

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1" // the scheme's; as a keyed hash it holds
	"crypto/subtle"
	"encoding/base64"
	"hash"
	"slices"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"github.com/sluicemq/sluice/protocol"
)

// The ext fields of the scheme.
const (
	AccessKey     = "AccessKey"
	SecurityToken = "SecurityToken"
	Signature     = "Signature"
)

// secondSignature is Sluice's field for a signature with a second secret key, during a rotation. It covers the
// other fields except Signature, which in turn covers it, so servers that do not know it accept the first key.
const secondSignature = "SluiceSignature"

// uniqueKeyFlag is set by clients up to version4_9_3 after they have signed.
const (
	uniqueKeyFlag = "_UNIQUE_KEY_QUERY"
	version4_9_3  = 399
)

// size is the length of a signature's text.
const size = (sha1.Size + 2) / 3 * 4

// A Hasher computes signatures with one secret key. It allocates nothing once it has been
// used, and must not be used by two goroutines at once.
type Hasher struct {
	mac   hash.Hash
	order []int32 // places of the fields, by key
	sum   [sha1.Size]byte
	text  [size]byte
}

// NewHasher returns the Hasher of a secret key.
func NewHasher(secretKey string) *Hasher {
	return &Hasher{mac: hmac.New(sha1.New, []byte(secretKey))}
}

// Matches reports whether req has the signature that the key gives it. The time that takes says
// nothing about how near a wrong one is. A request that has an ext field twice never matches:
// it could mean one thing to whoever checks it and another to whoever serves it.
func (h *Hasher) Matches(req *protocol.Command) bool {
	given, _ := req.Fields.Get(Signature)
	if !h.sort(req) {
		return false
	}
	if subtle.ConstantTimeCompare(h.compute(req, ""), given) == 1 {
		return true
	}
	if second, ok := req.Fields.Get(secondSignature); ok {
		return subtle.ConstantTimeCompare(h.compute(req, secondSignature), second) == 1
	}
	// Apache's Go client signs before it adds the token.
	_, token := req.Fields.Get(SecurityToken)
	return token && subtle.ConstantTimeCompare(h.compute(req, SecurityToken), given) == 1
}

// sort puts the fields in order; false when a key is there twice. The requests of one client
// mostly have the order of the one before.
func (h *Hasher) sort(req *protocol.Command) bool {
	f := req.Fields
	if len(h.order) == len(f) && h.sorted(f) {
		return true
	}
	h.order = h.order[:0]
	for i := range f {
		h.order = append(h.order, int32(i))
	}
	slices.SortFunc(h.order, func(a, b int32) int { return bytes.Compare(f[a].Key, f[b].Key) })
	return h.sorted(f)
}

// sorted reports whether each key is greater than the one before.
func (h *Hasher) sorted(f protocol.Fields) bool {
	for i := 1; i < len(h.order); i++ {
		if bytes.Compare(f[h.order[i-1]].Key, f[h.order[i]].Key) >= 0 {
			return false
		}
	}
	return true
}

// compute returns the text of the signature, valid until the next call.
func (h *Hasher) compute(req *protocol.Command, without string) []byte {
	h.mac.Reset()
	for _, i := range h.order {
		f := &req.Fields[i]
		switch string(f.Key) {
		case Signature, without:
			continue
		case uniqueKeyFlag:
			if req.Version <= version4_9_3 {
				continue
			}
		}
		h.write(f.Value)
	}
	h.mac.Write(req.Body)
	base64.StdEncoding.Encode(h.text[:], h.mac.Sum(h.sum[:0]))
	return h.text[:]
}

// write adds a text as it arrives: a JSON header has no other than UTF-8.
func (h *Hasher) write(text []byte) {
	for !utf8.Valid(text) {
		at := 0
		for {
			r, n := utf8.DecodeRune(text[at:])
			if r == utf8.RuneError && n <= 1 {
				break
			}
			at += n
		}
		h.mac.Write(text[:at])
		h.mac.Write([]byte("\uFFFD"))
		text = text[at+1:]
	}
	h.mac.Write(text)
}

// Credentials are what a client signs its requests with.
type Credentials struct {
	AccessKey     string // the user's name
	SecretKey     string // the password
	SecurityToken string // optional; signed along and checked by nobody here
}

// A Signer signs requests. A nil Signer, and one without credentials, leaves them as they are.
// Its methods may be called by several goroutines at once.
type Signer struct{ now atomic.Pointer[keys] }

type keys struct {
	Credentials
	hashers sync.Pool
	second  *keys // may be nil
}

// NewSigner returns a Signer with these credentials.
func NewSigner(c Credentials) *Signer {
	s := new(Signer)
	s.Set(c)
	return s
}

// Set changes the credentials from the next request on.
func (s *Signer) Set(c Credentials) { s.SetBoth(c, "") }

// SetBoth is Set with a second secret key, unless that is empty. A Sluice server that knows either key accepts the requests.
func (s *Signer) SetBoth(c Credentials, secondKey string) {
	k := newKeys(c)
	if secondKey != "" {
		k.second = newKeys(Credentials{SecretKey: secondKey})
	}
	s.now.Store(k)
}

func newKeys(c Credentials) *keys {
	k := &keys{Credentials: c}
	k.hashers.New = func() any { return NewHasher(c.SecretKey) }
	return k
}

// Sign adds the fields of the scheme to cmd, in the place of those that it may have. The
// slice of fields is copied, not changed.
func (s *Signer) Sign(cmd *protocol.Command) {
	if s == nil {
		return
	}
	k := s.now.Load()
	if k == nil || k.AccessKey == "" {
		return
	}
	fields := make(protocol.Fields, 0, len(cmd.Fields)+4)
	for _, f := range cmd.Fields {
		switch string(f.Key) {
		case AccessKey, SecurityToken, Signature, secondSignature:
		default:
			fields = append(fields, f)
		}
	}
	fields = append(fields, protocol.Field{Key: []byte(AccessKey), Value: []byte(k.AccessKey)})
	if k.SecurityToken != "" {
		fields = append(fields, protocol.Field{Key: []byte(SecurityToken), Value: []byte(k.SecurityToken)})
	}
	if cmd.Fields = fields; k.second != nil {
		k.second.sign(cmd, secondSignature)
	}
	k.sign(cmd, Signature)
}

// sign appends a field with the signature of cmd.
func (k *keys) sign(cmd *protocol.Command, field string) {
	h := k.hashers.Get().(*Hasher)
	h.sort(cmd)
	text := slices.Clone(h.compute(cmd, ""))
	k.hashers.Put(h)
	cmd.Fields = append(cmd.Fields, protocol.Field{Key: []byte(field), Value: text})
}
