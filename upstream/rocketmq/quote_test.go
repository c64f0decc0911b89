package rocketmq

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
)

func TestAServersWordsAreMarked(t *testing.T) {
	const words = "bad value: iban"
	for _, err := range []error{
		responseError(protocol.NewResponse(protocol.SystemError, words, nil, nil)),
	} {
		if text := err.Error(); !strings.Contains(text, words) || strings.Contains(redact.Quotes(text), "iban") {
			t.Errorf("the words are missing or unmarked: %s", text)
		}
	}
}
