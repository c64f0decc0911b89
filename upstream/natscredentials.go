package upstream

import (
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/textfile"
)

// credentialsFrom returns an option that authenticates with the JWT and seed in a file. Each
// nats.Connect reads the file again, so rotated credentials apply to the next connection.
func credentialsFrom(path string) nats.Option {
	return func(o *nats.Options) error {
		text, err := textfile.Read(path)
		if err != nil {
			return fmt.Errorf("cannot read NATS credentials: %w", err)
		}
		if err := nats.UserCredentialBytes(text)(o); err != nil {
			return fmt.Errorf("cannot use the JWT in %s: %w", path, err)
		}
		// Check the seed here, where the error can name the file.
		if _, err := o.SignatureCB(nil); err != nil {
			return fmt.Errorf("cannot use the seed in %s: %w", path, err)
		}
		return nil
	}
}
