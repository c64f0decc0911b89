package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const plainName, bearerName = "PLAIN", "OAUTHBEARER"

// mechanismsOf returns the SASL mechanisms to try, the strongest first. PLAIN and OAUTHBEARER show the secret, so without
// encryption they must be chosen. Each login loads the current secret.
func mechanismsOf(o *Options, secret *atomic.Pointer[string], encrypted bool) ([]sasl.Mechanism, error) {
	switch {
	case o.Token != "" && !encrypted && !strings.EqualFold(o.SASL, bearerName):
		return nil, errors.New("a token needs TLS; to send it unencrypted, set sasl: oauthbearer")
	case o.Token != "":
		bearer := func(context.Context) (oauth.Auth, error) { return oauth.Auth{Token: *secret.Load()}, nil }
		return []sasl.Mechanism{oauth.Oauth(bearer)}, nil
	case o.User == "":
		return nil, nil
	}
	hashed := func(context.Context) (scram.Auth, error) { return scram.Auth{User: o.User, Pass: *secret.Load()}, nil }
	unhashed := func(context.Context) (plain.Auth, error) { return plain.Auth{User: o.User, Pass: *secret.Load()}, nil }
	all := []sasl.Mechanism{scram.Sha512(hashed), scram.Sha256(hashed), plain.Plain(unhashed)}
	if o.SASL == "" || o.SASL == "auto" {
		return slices.DeleteFunc(all, func(m sasl.Mechanism) bool { return !encrypted && m.Name() == plainName }), nil
	}
	if i := slices.IndexFunc(all, func(m sasl.Mechanism) bool { return strings.EqualFold(m.Name(), o.SASL) }); i >= 0 {
		return all[i : i+1], nil
	}
	return nil, fmt.Errorf("there is no SASL mechanism %q", o.SASL)
}

// A loginError says that a broker has rejected the credentials or their mechanism.
type loginError struct {
	address        string
	tried, offered []string // mechanisms
	cause          error    // of the last one
}

func (e *loginError) Error() string {
	text := fmt.Sprintf("broker %s rejects the login with %s: %v", e.address, strings.Join(e.tried, ", "), e.cause)
	if slices.Contains(e.offered, plainName) && !slices.Contains(e.tried, plainName) && !slices.Contains(e.tried, bearerName) {
		text += "; if the user has PLAIN, set sasl: plain, which without TLS sends the password unencrypted"
	}
	return text
}

func (e *loginError) Unwrap() error { return e.cause }

// handshake agrees on versions, and logs in unless mechanism is nil.
func (c *conn) handshake(ctx context.Context, mechanism sasl.Mechanism) error {
	response, err := await[*kmsg.ApiVersionsResponse](ctx, c.start(ctx, kmsg.NewPtrApiVersionsRequest()))
	if wasClosed(err) {
		return fmt.Errorf("%w; check the port, and whether it needs TLS", err)
	} else if err != nil {
		return err
	}
	if err := errorOf(response.ErrorCode, nil); err != nil {
		return err
	}
	c.versions = map[int16]int16{}
	for _, theirs := range response.ApiKeys {
		ours, known := spoken[kmsg.Key(theirs.ApiKey)]
		if most := min(ours.most, theirs.MaxVersion); known && most >= max(ours.least, theirs.MinVersion) {
			c.versions[theirs.ApiKey] = most
		}
	}
	if _, ok := c.versions[kmsg.Produce.Int16()]; !ok {
		return fmt.Errorf("%s accepts no records; it is a controller's port, or its Kafka is too old", c.address)
	}
	if mechanism != nil {
		return c.logIn(ctx, mechanism)
	}
	// A broker that wants a login closes the connection at the first other request.
	_, err = await[*kmsg.MetadataResponse](ctx, c.start(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}))
	if wasClosed(err) {
		return fmt.Errorf("%w; it may need user and password, or a token", err)
	}
	return err
}

func wasClosed(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) }

func (c *conn) logIn(ctx context.Context, mechanism sasl.Mechanism) error {
	began := time.Now()
	offer, err := await[*kmsg.SASLHandshakeResponse](ctx, c.start(ctx, &kmsg.SASLHandshakeRequest{Mechanism: mechanism.Name()}))
	if err != nil {
		return err
	}
	rejected := func(cause error) error {
		return &loginError{address: c.address, offered: offer.SupportedMechanisms, cause: cause}
	}
	switch offer.ErrorCode {
	case 0:
	case kerr.IllegalSaslState.Code:
		return rejected(errors.New("this port takes no user and password"))
	default:
		return rejected(fmt.Errorf("it offers %.100q", strings.Join(offer.SupportedMechanisms, ", ")))
	}
	session, message, err := mechanism.Authenticate(ctx, c.address)
	for done := false; err == nil && (!done || len(message) > 0); {
		var response *kmsg.SASLAuthenticateResponse
		if response, err = await[*kmsg.SASLAuthenticateResponse](ctx, c.start(ctx, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: message})); err != nil {
			return err
		}
		if response.ErrorCode != 0 {
			return rejected(errorOf(response.ErrorCode, response.ErrorMessage))
		}
		if lifetime := time.Duration(response.SessionLifetimeMillis) * time.Millisecond; lifetime > 0 {
			c.expires = began.Add(lifetime - lifetime/4)
		}
		if message = nil; !done {
			done, message, err = session.Challenge(response.SASLAuthBytes)
		}
	}
	if err != nil {
		return rejected(errors.New(serverText(err.Error())))
	}
	return nil
}
