package configs

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/textfile"
)

// maxKeyFile bounds a file with configuration, a secret or certificates, in bytes.
const maxKeyFile = 4 << 20

// A keyFile is a file that a key leads to, as it was when the configuration was loaded.
type keyFile struct {
	path string
	sum  [sha256.Size]byte
}

// Files are those with secrets and trusted certificates that the configuration leads to.
func (c *Config) Files() []string {
	var paths []string
	for _, f := range c.files {
		paths = append(paths, f.path)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// Stale tells whether one of Files has changed since the configuration was loaded.
func (c *Config) Stale() bool {
	for _, f := range c.files {
		if lookAt(f.path) != f {
			return true
		}
	}
	return false
}

func lookAt(path string) keyFile {
	text, _ := readKeyFile(path) // who needs the file says what is wrong with it
	return keyFile{path, sha256.Sum256(text)}
}

func readKeyFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxKeyFile+1))
	if len(text) > maxKeyFile {
		return nil, fmt.Errorf("%s is larger than %s", path, Size(maxKeyFile))
	}
	return text, err
}

var trailingBlankLines = regexp.MustCompile(`\n\s*$`)

// ReadSecret is the text of a file without the end of its line. An empty one is an error: it is
// being written, and must not pass for "no password".
func ReadSecret(path string) (string, error) {
	text, err := readKeyFile(path)
	if err != nil {
		return "", err
	}
	if textfile.IsBinary(text) { // a key of random bytes, which decoding would change
		return strings.TrimRight(string(text), "\r\n"), nil
	}
	if text, err = textfile.Decode(text); err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	secret := trailingBlankLines.ReplaceAllString(string(text), "")
	if secret == "" {
		return "", errors.New(path + " is empty")
	}
	return secret, nil
}

// Variable looks a name up in Environ, where the last one counts.
func (l Loader) Variable(name string) string {
	for _, e := range slices.Backward(l.Environ) {
		if value, ok := strings.CutPrefix(e, name+"="); ok {
			return value
		}
	}
	return ""
}
