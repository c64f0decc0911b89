package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// ErrNobody is in the error of a call that found no process to talk to.
var ErrNobody = errors.New("no running process found")

// A Client calls the process that serves the first of some sockets. It keeps no connection and
// is safe for concurrent use.
type Client struct{ Sockets []string }

// Call sends in as JSON and decodes the answer into out; either may be nil. A refusal is an
// *Error. Only ctx limits the time.
func (c Client) Call(ctx context.Context, method, path string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://sluice"+path, &body)
	if err != nil {
		return err
	}
	client := http.Client{Transport: &http.Transport{DialContext: c.dial, DisableKeepAlives: true}}
	answer, err := client.Do(request)
	if err != nil {
		return unanswered(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode >= http.StatusMultipleChoices {
		return refusal(answer)
	}
	if out == nil {
		return nil
	}
	if err := json.NewDecoder(answer.Body).Decode(out); err != nil {
		return fmt.Errorf("read the answer: %w", err)
	}
	return nil
}

func (c Client) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	for _, path := range c.Sockets {
		conn, err := dial(ctx, path)
		if err == nil {
			return conn, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if errors.Is(err, fs.ErrPermission) {
			return nil, fmt.Errorf("%s: %w; be root or the user of the service", path, fs.ErrPermission)
		}
	}
	return nil, ErrNobody
}

// unanswered leaves out the URL, which means nothing to a user.
func unanswered(err error) error {
	if errors.Is(err, io.EOF) {
		return errors.New("the process ended before it answered")
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the process does not respond, and may be stopped or overloaded: %w", context.DeadlineExceeded)
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

func refusal(answer *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(answer.Body, maxRequest)) // the status says enough
	e := &Error{Status: answer.StatusCode}
	switch {
	case json.Unmarshal(text, e) == nil && e.Text != "":
	case e.Status == http.StatusNotFound:
		e.Text = "the process does not serve " + answer.Request.URL.Path + ": it has other roles, or is of another version"
	default:
		e.Text = answer.Status + ": " + strings.TrimSpace(string(text))
	}
	return e
}
