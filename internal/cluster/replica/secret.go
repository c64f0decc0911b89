package replica

import (
	"bytes"
	"fmt"
)

// minSecretLength is the number of characters of the shortest accepted secret.
const minSecretLength = 32

// ParseSecret returns the secrets in the text of access.peer_secret_file: one line, or two during a rotation.
func ParseSecret(text []byte) (secrets [][]byte, err error) {
	for line := range bytes.Lines(bytes.TrimPrefix(text, []byte("\ufeff"))) {
		switch line = bytes.TrimSpace(line); {
		case len(line) >= minSecretLength:
			secrets = append(secrets, line)
		case len(line) > 0:
			return nil, fmt.Errorf("a secret has %d characters and needs at least %d; create one with 'openssl rand -hex 32'", len(line), minSecretLength)
		}
	}
	if len(secrets) == 0 || len(secrets) > 2 {
		return nil, fmt.Errorf("the file has %d secrets and needs one, or two during a rotation; create one with 'openssl rand -hex 32'", len(secrets))
	}
	return secrets, nil
}
