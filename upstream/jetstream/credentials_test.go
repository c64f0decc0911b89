package jetstream

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// newCredentials returns the content of a credentials file for a new user of the account.
func newCredentials(account nkeys.KeyPair) string {
	user := must(nkeys.CreateUser())
	token := must(jwt.NewUserClaims(must(user.PublicKey())).Encode(account))
	return string(must(jwt.FormatUserConfig(token, must(user.Seed()))))
}

// senderWithCredentials starts a server that accepts the users of one account. The sender's
// credentials file does not exist yet.
func senderWithCredentials(t *testing.T) (_ *Driver, account nkeys.KeyPair) {
	operator, account := must(nkeys.CreateOperator()), must(nkeys.CreateAccount())
	accounts, id := new(server.MemAccResolver), must(account.PublicKey())
	if err := accounts.Store(id, must(jwt.NewAccountClaims(id).Encode(operator))); err != nil {
		t.Fatal(err)
	}
	s := natstest.Start(t, memnet.New(), &server.Options{TrustedKeys: []string{must(operator.PublicKey())}, AccountResolver: accounts})
	return must(New(Options{URL: s.URL(), Network: s.Network(), CredentialsFile: filepath.Join(t.TempDir(), "edge.creds")})), account
}

func writeCredentials(t *testing.T, s *Driver, content string) {
	t.Helper()
	if err := os.WriteFile(s.o.CredentialsFile, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestNATSCredentialsInCommonEncodings(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s, account := senderWithCredentials(t)
		text := newCredentials(account)
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		wide := utf16.Encode([]rune("\ufeff" + crlf))
		for _, tt := range []struct{ name, content string }{
			{"UTF-8", text},
			{"BOM", "\ufeff" + text},
			{"CRLF", crlf},
			{"UTF-16LE", string(must(binary.Append(nil, binary.LittleEndian, wide)))},
			{"UTF-16BE", string(must(binary.Append(nil, binary.BigEndian, wide)))},
		} {
			writeCredentials(t, s, tt.content)
			if err := s.Probe(t.Context()); err != nil {
				t.Errorf("%s: %v", tt.name, err)
			}
		}
	})
}

func TestNATSCredentialsAreReadAtEachConnect(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s, account := senderWithCredentials(t)
		running(t, s)
		nextAttempt := func() error {
			time.Sleep(3 * s.o.ReconnectWait)
			_, err := s.connected()
			return err
		}
		if err := nextAttempt(); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "edge.creds") {
			t.Errorf("missing file: %v", err)
		}
		writeCredentials(t, s, "not credentials\n")
		if err := nextAttempt(); !errors.Is(err, nkeys.ErrNoSeedFound) || !strings.Contains(err.Error(), "edge.creds") {
			t.Errorf("file without a seed: %v", err)
		}
		writeCredentials(t, s, newCredentials(account))
		if err := nextAttempt(); err != nil {
			t.Errorf("valid credentials: %v", err)
		}
		writeCredentials(t, s, newCredentials(must(nkeys.CreateAccount())))
		s.Reset(forward.Resolve)
		if err := nextAttempt(); !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("user of an unknown account: %v", err)
		}
	})
}
