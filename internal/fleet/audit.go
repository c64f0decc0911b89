package fleet

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"
)

// An AuditEntry is one change in a server's audit log. The response to protocol.ListAudit has them in "entries".
type AuditEntry struct {
	Time   time.Time `json:"time"`
	User   string    `json:"user"`           // empty if nobody had to sign
	From   string    `json:"from,omitempty"` // the user's IP address
	Action string    `json:"action"`
	Object string    `json:"object"` // the name of what has changed, or patterns of names
	Detail string    `json:"detail,omitempty"`
}

// Clip bounds the texts that a client has chosen.
func (e *AuditEntry) Clip() {
	e.User, e.Object, e.Detail = clip(e.User), clip(e.Object), clip(e.Detail)
}

// recordCall records a call that may have changed an edge. The orders of a roll-out go only to the process's log:
// its start has an entry, and one for each edge would soon displace all others.
func (t *Table) recordCall(c *Call, status int, err error) {
	if c.Path == OverlayRoute || t.o.Record == nil {
		c.Audit(t.o.Logger).Info("change requested at an edge", "status", status, "err", err)
		return
	}
	outcome := fmt.Sprint("status ", status)
	if err != nil {
		outcome = "no result"
	}
	detail := strings.TrimSpace(fmt.Sprintf("%s for %.200s %s", outcome, c.Path, c.shownBody()))
	t.o.Record(AuditEntry{User: c.User, Action: "change requested at an edge", Object: c.Edge, Detail: detail})
}

// Audit returns a logger for the changes of edges, which no log level hides.
func Audit(log *slog.Logger) *slog.Logger { return slog.New(unfiltered{log.Handler()}) }

type unfiltered struct{ slog.Handler }

func (unfiltered) Enabled(context.Context, slog.Level) bool { return true }

// Audit returns such a logger that names the call and its user.
func (c *Call) Audit(log *slog.Logger) *slog.Logger {
	return Audit(log.With("edge", c.Edge, "user", clip(c.User), "route", clip(c.Path), "request", c.shownBody()))
}

// clip bounds a text from an edge or a client.
func clip(text string) string { return fmt.Sprintf("%.1000s", text) }
