// Package passwd reads the password files and the hashes that mosquitto_passwd writes.
package passwd

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/text/textfile"
)

const (
	// maxFile has room for some 30,000 users. A reload sees no change beyond it.
	maxFile = 4 << 20
	// maxIterations keeps a login below about a second.
	maxIterations = 1_000_000
)

var (
	// anyHash also matches the hashes of other programs, and one that was cut off in its last part.
	anyHash = regexp.MustCompile(`^\$((5|6|7|2[aby])\$[^$\s]+\$[A-Za-z0-9+/.=$]{16,}|argon2(id|i|d)\$v=)`)
	// ownHash matches $6$SALT$SUM, which is SHA-512, and $7$ITERATIONS$SALT$SUM, which is PBKDF2 with SHA-512.
	ownHash = regexp.MustCompile(`^\$(?:6|7\$([1-9][0-9]{0,8}))\$([A-Za-z0-9+/]+=*)\$([A-Za-z0-9+/]{86}==)$`)

	errUnsupported = errors.New("want a whole hash from 'mosquitto_passwd -H sha512-pbkdf2' or '-H sha512', which begins with $7$ or $6$")
)

// A Hash checks a password. It is safe for concurrent use.
type Hash struct {
	iterations int // 0 for plain SHA-512
	salt, sum  []byte
	known      atomic.Pointer[[sha256.Size]byte] // of the password, once a client has given it
}

// IsHash reports whether a text has the form of a password hash. Parse may still reject it.
func IsHash(text string) bool { return anyHash.MatchString(strings.TrimSpace(text)) }

// Parse reads a hash. Its errors do not quote the text.
func Parse(text string) (*Hash, error) {
	parts := ownHash.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return nil, errUnsupported
	}
	iterations, _ := strconv.Atoi(parts[1]) // it is empty, or has at most nine digits
	if iterations > maxIterations {
		return nil, fmt.Errorf("the hash has %d iterations, and the limit is %d", iterations, maxIterations)
	}
	salt, saltErr := base64.StdEncoding.DecodeString(parts[2])
	sum, sumErr := base64.StdEncoding.DecodeString(parts[3])
	if saltErr != nil || sumErr != nil {
		return nil, errUnsupported
	}
	return &Hash{iterations: iterations, salt: salt, sum: sum}, nil
}

// Matches reports whether h is the hash of a password. Callers ask for each message, so the right one is remembered.
func (h *Hash) Matches(password string) bool {
	given := sha256.Sum256([]byte(password))
	if known := h.known.Load(); known != nil && subtle.ConstantTimeCompare(known[:], given[:]) == 1 {
		return true
	}
	if subtle.ConstantTimeCompare(h.sumOf(password), h.sum) != 1 {
		return false
	}
	h.known.Store(new(given))
	return true
}

func (h *Hash) sumOf(password string) []byte {
	if h.iterations == 0 {
		sum := sha512.Sum512(append([]byte(password), h.salt...))
		return sum[:]
	}
	sum, _ := pbkdf2.Key(sha512.New, password, h.salt, h.iterations, sha512.Size) // after an error it is nil, which matches nothing
	return sum
}

// ReadFile returns the hashes of a password file, by user.
func ReadFile(path string) (map[string]string, error) {
	if info, err := os.Stat(path); err == nil && info.Size() > maxFile {
		return nil, fmt.Errorf("%s is larger than %d MiB", path, maxFile>>20)
	}
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	hashes, err := parseFile(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return hashes, nil
}

// parseFile skips comments and lines without a colon, as mosquitto does. A file without users is an error, because an
// input without users admits everyone.
func parseFile(text string) (map[string]string, error) {
	hashes := map[string]string{}
	for i, line := range strings.Split(text, "\n") {
		name, hash, isEntry := strings.Cut(line, ":")
		if !isEntry || strings.HasPrefix(line, "#") {
			continue
		}
		name = strings.TrimSpace(name)
		hash, _, _ = strings.Cut(hash, ":")
		switch _, err := Parse(hash); {
		case name == "":
			return nil, fmt.Errorf("line %d has no user name", i+1)
		case hashes[name] != "":
			return nil, fmt.Errorf("line %d: user %q is given twice", i+1, name)
		case err != nil:
			return nil, fmt.Errorf("line %d: user %q: %w", i+1, name, err)
		}
		hashes[name] = strings.TrimSpace(hash)
	}
	if len(hashes) == 0 {
		return nil, errors.New("it has no line of the form USER:HASH")
	}
	return hashes, nil
}
