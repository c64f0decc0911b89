package main

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// A plainError has the words of another error for people. It still matches that error.
type plainError struct {
	text  string
	cause error
}

func (e plainError) Error() string { return e.text }
func (e plainError) Unwrap() error { return e.cause }

// requestNames matches the clauses that only name a request and its server.
var requestNames = sync.OnceValue(func() *regexp.Regexp {
	var names []string
	for _, code := range protocol.RequestCodes() {
		names = append(names, regexp.QuoteMeta(code.String()))
	}
	return regexp.MustCompile(`\b(?:` + strings.Join(names, "|") + `)(?: to \S+)?: (?:no answer: )?`)
})

// failedCall matches the beginning of a remoting.CallError, with the clauses of the lookup that has made the call.
const failedCall = `(?:route of \S+: )?(?:name server \S+: )?call (\S+): `

// callFailures has the words for each outcome of a call, the most specific first. SERVER stands for the kind of server.
var callFailures = []struct {
	chain *regexp.Regexp
	plain string
}{
	{regexp.MustCompile(failedCall + `request not sent: dial \S+ \S+: connect: connection refused`), "SERVER is not running at $1"},
	{regexp.MustCompile(failedCall + `request not sent: `), "cannot reach $1: "},
	{regexp.MustCompile(failedCall + `request sent, outcome unknown: no answer in time`), "$1 has not responded in time, and may have handled the request"},
	{regexp.MustCompile(failedCall + `request sent, outcome unknown: `), "$1 has not responded, and may have handled the request: "},
}

// plainText words the failed requests in an error's text for people, and keeps the rest. server is what the command
// expects at an address, such as "the core".
func plainText(text string, server func(address string) string) string {
	text = requestNames().ReplaceAllString(text, "")
	for _, f := range callFailures {
		text = f.chain.ReplaceAllStringFunc(text, func(chain string) string {
			address := f.chain.FindStringSubmatch(chain)[1]
			return strings.NewReplacer("SERVER", server(address), "$1", address).Replace(f.plain)
		})
	}
	return text
}

// A warningHandler passes the error of each record to reach.onWarning. Without --verbose it drops the records about a
// topic that does not exist, for which awaitTopic has a note.
type warningHandler struct {
	slog.Handler
	reach *reach
}

func (h warningHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warningHandler{h.Handler.WithAttrs(attrs), h.reach}
}

func (h warningHandler) Handle(ctx context.Context, r slog.Record) error {
	for a := range r.Attrs {
		err, ok := a.Value.Any().(error)
		if !ok {
			continue
		}
		h.reach.onWarning(err)
		if errcode.Is(err, protocol.TopicNotExist) && !h.reach.verbose {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}
