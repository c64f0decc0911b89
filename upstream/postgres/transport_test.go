package postgres

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// loginError returns pgconn's error for a server that sends one of responses for each write of the client, and then closes.
func loginError(t *testing.T, encryption *tls.Config, responses ...string) error {
	t.Helper()
	client, server := net.Pipe()
	var serving sync.WaitGroup
	defer serving.Wait()
	defer func() { _ = client.Close() }()
	serving.Go(func() {
		defer func() { _ = server.Close() }()
		request := make([]byte, 16<<10)
		for _, response := range responses {
			_, _ = server.Read(request)
			_, _ = io.WriteString(server, response)
		}
	})

	config, err := pgconn.ParseConfig(neutralSettings)
	fixture.Must(t, err)
	config.TLSConfig = encryption
	config.RequireAuth = "!password"
	config.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	config.DialFunc = func(context.Context, string, string) (net.Conn, error) { return client, nil }
	_, err = pgconn.ConnectConfig(t.Context(), config)
	if err == nil {
		t.Fatal("the login has succeeded, want an error")
	}
	return err
}

func TestUntypedLoginErrorsAreRecognized(t *testing.T) {
	const askForClearPassword = "R\x00\x00\x00\x08\x00\x00\x00\x03"
	encryption := &tls.Config{ServerName: "db"}
	type verdict struct{ lacksTLS, failsHandshake, wantsClearPassword bool }
	for _, c := range []struct {
		err  error
		want verdict
	}{
		{loginError(t, encryption, "N"), verdict{lacksTLS: true}},
		{loginError(t, encryption, "S", "no handshake"), verdict{failsHandshake: true}},
		{loginError(t, nil, askForClearPassword), verdict{wantsClearPassword: true}},
		// A broken connection must not turn TLS off.
		{loginError(t, encryption, ""), verdict{}},
		{loginError(t, encryption, "S", ""), verdict{}},
		{loginError(t, nil, ""), verdict{}},
	} {
		got := verdict{lacksTLS(c.err), failsHandshake(c.err), wantsClearPassword(c.err)}
		if got != c.want {
			t.Errorf("%v: got %+v, want %+v", c.err, got, c.want)
		}
	}
}
