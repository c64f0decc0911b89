package http

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func sendOne(t *testing.T, d *Driver, offset, size int) error {
	ms := forwardtest.Spooled(offset, offset+1)
	ms[0].Body = bytes.Repeat([]byte("x"), size)
	_, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms))
	return err
}

func TestRedirects(t *testing.T) {
	for _, c := range []struct {
		status   int
		to       string
		requests int
		stored   bool
	}{
		{307, "/new", 2, true}, {308, "http://" + serverAddress + "/new", 2, true}, {307, "/old", maxRedirects + 1, false},
		{301, "/new", 1, false}, {302, "/new", 1, false}, {303, "/new", 1, false},
		{307, "http://127.0.0.2:8080/new?key=secret", 1, false}, {308, "http://127.0.0.1:8081/new", 1, false}, {307, "https://" + serverAddress + "/new", 1, false},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			s := newServer(t, func(w http.ResponseWriter, r received) {
				if r.URL.Path == "/old" {
					respondWith(c.status, "Location", c.to)(w, r)
				}
			})
			s.serve(s.listen("127.0.0.1:8081"), nil)
			err := sendOne(t, s.driver(Options{URL: "/old", Token: "token"}), 0, 1)
			got := s.received()
			if len(got) != c.requests || (err == nil) != c.stored || err != nil && (forward.Rejection(err) != nil || strings.Contains(err.Error(), "secret")) {
				t.Errorf("%+v: %d requests: %v", c, len(got), err)
			}
			if last := got[len(got)-1]; last.Method != http.MethodPost || last.body != "x" || last.Header.Get("Authorization") != "Bearer token" {
				t.Errorf("%+v: the last request is %s with %q", c, last.Method, last.body)
			}
		})
	}
}

func TestTextFromTheServerIsBoundedAndHasNoSecrets(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d := newServer(t, func(w http.ResponseWriter, r received) {
			w.WriteHeader(http.StatusForbidden)
			_, _ = fmt.Fprint(w, "no\x1b\n", r.URL.Query(), r.RequestURI, r.Header["Authorization"], r.Header["X-Key"], strings.Repeat("x", 2*maxResponse))
		}).driver(Options{URL: "/hook/hunter0123456789%2Ba?sig=hunter%31", Token: "hunter2", Headers: http.Header{"X-Key": {"hunter3"}}})
		text := sendOne(t, d, 0, 1).Error() + d.Features().Destination
		if !strings.Contains(text, "403 Forbidden: «no map") || strings.Contains(text, "hunter") || len(text) > 500 {
			t.Error(text)
		}
	})
}

func TestLostResponseIsNeitherRepeatedNorUnreported(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var s *server
		s = newServer(t, func(http.ResponseWriter, received) {
			if len(s.received()) == 2 {
				panic(http.ErrAbortHandler)
			}
		})
		d := s.driver(Options{})
		must(t, sendOne(t, d, 0, 1))
		if err := sendOne(t, d, 1, 1); !errors.Is(err, forward.ErrUnavailable) || len(s.received()) != 2 {
			t.Fatalf("%v after %d requests", err, len(s.received()))
		}
		must(t, sendOne(t, d, 1, 1))
		if ranges := d.Stats().Ranges; len(ranges) != 1 || ranges[0].From != 1 || ranges[0].To != 2 {
			t.Errorf("%+v", ranges)
		}
	})
}

// rawResponse returns a handler that reads the head of one request and up to bodyBytes, responds, and closes.
func rawResponse(bodyBytes int64, text string) func(net.Conn) {
	return func(c net.Conn) {
		if r, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
			_, _ = io.CopyN(io.Discard, r.Body, bodyBytes)
			_, _ = io.WriteString(c, text)
		}
	}
}

func TestConnectionThatTheServerHasClosedGetsNoRequest(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d := newRawServer(t, rawResponse(1, "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n")).driver(Options{})
		for offset := range 3 {
			must(t, sendOne(t, d, offset, 1))
			synctest.Wait()
		}
	})
}

func TestRejectionBeforeTheBodyIsRead(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d := newRawServer(t, rawResponse(0, "HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n")).driver(Options{})
		if err := sendOne(t, d, 0, 4<<20); forward.Rejection(err) == nil {
			t.Error(err)
		}
	})
}

func TestOtherProtocolsAndEndlessHeadersFail(t *testing.T) {
	for _, text := range []string{"220 mail\r\n\r\n", "HTTP/1.1 200 OK\r\nA: " + strings.Repeat("a", maxResponse) + "\r\n\r\n"} {
		fixture.Bubble(t, func(t *testing.T) {
			if err := sendOne(t, newRawServer(t, rawResponse(1, text)).driver(Options{}), 0, 1); !errors.Is(err, forward.ErrUnavailable) || len(err.Error()) > 200 {
				t.Errorf("%.20q: %.300v", text, err)
			}
		})
	}
}

func TestTimeoutCountsOnlyTimeWithoutProgress(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d := newRawServer(t, func(c net.Conn) {
			in := bufio.NewReader(c)
			r, err := http.ReadRequest(in)
			for ; err == nil; time.Sleep(time.Second) {
				_, err = io.CopyN(io.Discard, r.Body, 32<<10)
			}
			_, _ = io.WriteString(c, "HTTP/1.1 204 No Content\r\n\r\n")
			_, _ = io.Copy(io.Discard, in) // the next request gets no response
		}).driver(Options{})
		began := time.Now()
		must(t, sendOne(t, d, 0, 4<<20))
		slow := time.Since(began)
		if err := sendOne(t, d, 1, 1); !errors.Is(err, forward.ErrUnanswered) || slow < time.Minute || time.Since(began)-slow > 15*time.Second {
			t.Errorf("%s for the large request, then %v", slow, err)
		}
	})
}

func TestWrongPasswordSlowsAttemptsDown(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newServer(t, respondWith(http.StatusUnauthorized))
		d := s.driver(Options{})
		for range 24 * 60 * 4 {
			if err := sendOne(t, d, 0, 1); !strings.Contains(err.Error(), "401") {
				t.Fatal(err)
			}
			time.Sleep(15 * time.Second)
		}
		if used := d.Features().Link.Bytes(); used > 500<<10 {
			t.Errorf("%d requests took %d bytes", len(s.received()), used)
		}
	})
}

// tlsConfigs returns the configurations of a server and of a client that trusts it.
func tlsConfigs(t *testing.T) (server, client *tls.Config) {
	pair, roots := fixture.Issue(t, nil, x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}).Pair(t), x509.NewCertPool()
	roots.AddCert(pair.Leaf)
	return &tls.Config{Certificates: []tls.Certificate{pair}}, &tls.Config{RootCAs: roots}
}

func TestIdleWebhookGetsNoRequestAndFewBytes(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		serverTLS, clientTLS := tlsConfigs(t)
		s := newTLSServer(t, serverTLS)
		d := s.driver(Options{URL: "https://" + serverAddress, TLS: clientTLS})
		for range 24 * 60 {
			must(t, d.verify(t.Context(), "orders"))
			time.Sleep(time.Minute)
		}
		if used := d.Features().Link.Bytes(); len(s.received()) > 0 || used > 300<<10 {
			t.Errorf("%d requests, %d bytes", len(s.received()), used)
		}
		must(t, sendOne(t, d, 0, 1))
	})
}

func TestProbeShowsAWrongAddressOrCertificate(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		serverTLS, clientTLS := tlsConfigs(t)
		serverTLS.ClientAuth = tls.RequireAnyClientCert
		s := newTLSServer(t, serverTLS)
		for cause, o := range map[string]Options{
			"refused":              {URL: "http://127.0.0.1:1"},
			"unknown authority":    {URL: "https://" + serverAddress, TLS: &tls.Config{RootCAs: x509.NewCertPool()}},
			"certificate required": {URL: "https://" + serverAddress, TLS: clientTLS},
		} {
			if err := s.driver(o).probe(t.Context()); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("got %v, want %s", err, cause)
			}
		}
	})
}
