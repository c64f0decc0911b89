package wire

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

func TestWrongSecretsAreSlowedDown(t *testing.T) {
	fixture.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		right, rightErr := NewSecurity([][]byte{[]byte("right")})
		wrong, wrongErr := NewSecurity([][]byte{[]byte("wrong")})
		network := memnet.New()
		l, listenErr := network.Listen("127.0.0.1:0")
		fixture.Must(t, rightErr, wrongErr, listenErr)
		wrong.config.VerifyConnection = nil // or the dialer would reject the listener first
		handshake := func(dialer Security) error {
			client, dialErr := network.Dial(t.Context(), l.Addr().String())
			server, acceptErr := l.Accept()
			fixture.Must(t, dialErr, acceptErr)
			defer func() { _ = server.Close() }()
			go func() {
				if stream, err := dialer.ClientStream(client); err == nil {
					_, _ = stream.Read(make([]byte, 1))
				}
				_ = client.Close()
			}()
			_, err := right.ServerStream(server)
			return err
		}
		began := time.Now()
		for range 25 {
			if err := handshake(wrong); !errors.Is(err, errOtherSecret) {
				t.Fatalf("got %v, want %v", err, errOtherSecret)
			}
		}
		fixture.Must(t, handshake(right))
		if got, want := time.Since(began), 600*time.Millisecond; got != want {
			t.Errorf("25 wrong secrets and the right one took %v, want %v", got, want)
		}
	})
}
