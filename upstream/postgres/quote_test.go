package postgres

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/internal/text/redact"
)

func TestAServersWordsAreMarked(t *testing.T) {
	const words = "bad value: iban"
	for _, err := range []error{
		&serverError{PgError: &pgconn.PgError{Code: invalidText, Message: words}},
		&connectionError{"db:5432", &pgconn.PgError{Code: "57P01", Message: words}},
	} {
		if text := err.Error(); !strings.Contains(text, words) || strings.Contains(redact.Quotes(text), "iban") {
			t.Errorf("the words are missing or unmarked: %s", text)
		}
	}
}
