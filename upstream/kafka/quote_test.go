package kafka

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/text/redact"
)

func TestAServersWordsAreMarked(t *testing.T) {
	const words = "bad value: iban"
	for _, err := range []error{
		errorOf(87, new(words)),
	} {
		if text := err.Error(); !strings.Contains(text, words) || strings.Contains(redact.Quotes(text), "iban") {
			t.Errorf("the words are missing or unmarked: %s", text)
		}
	}
}
