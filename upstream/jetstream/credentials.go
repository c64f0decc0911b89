package jetstream

import (
	"bytes"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/sluicemq/sluice/internal/text/textfile"
)

// CheckCredentials returns the error that each connection would have with a credentials file.
func CheckCredentials(path string) error { return credentialsFrom(path)(new(nats.Options)) }

// credentialsFrom returns an option that authenticates with the seed in a file, and with the JWT if
// the file has one. Each nats.Connect reads the file again, so rotated credentials apply to the next
// connection.
func credentialsFrom(path string) nats.Option {
	return func(o *nats.Options) error {
		text, err := textfile.Read(path)
		if err != nil {
			return fmt.Errorf("cannot read NATS credentials: %w", err)
		}
		pair, err := nkeys.ParseDecoratedUserNKey(text)
		if err != nil {
			return fmt.Errorf("cannot use the seed in %s: %w", path, err)
		}
		// A JWT is base64 of a JSON object. A seed has no lower-case letters.
		if bytes.Contains(text, []byte("eyJ")) {
			return nats.UserCredentialBytes(text)(o)
		}
		public, err := pair.PublicKey()
		if err != nil {
			return fmt.Errorf("cannot use the seed in %s: %w", path, err)
		}
		return nats.Nkey(public, pair.Sign)(o)
	}
}
