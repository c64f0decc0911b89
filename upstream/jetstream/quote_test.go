package jetstream

import (
	"errors"
	"strings"
	"testing"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/text/redact"
)

func TestAServersWordsAreMarked(t *testing.T) {
	const words = "bad value: iban"
	for _, err := range []error{
		new(publication).Explain(&natsjs.APIError{ErrorCode: codeStoreFailed, Description: words}),
		quoteServer(errors.New("nats: " + words)),
	} {
		if text := err.Error(); !strings.Contains(text, words) || strings.Contains(redact.Quotes(text), "iban") {
			t.Errorf("the words are missing or unmarked: %s", text)
		}
	}
}
