package fleet

import (
	"context"
	"fmt"
	"log/slog"
)

// Audit returns a logger for the changes of edges, which no log level hides.
func Audit(log *slog.Logger) *slog.Logger { return slog.New(unfiltered{log.Handler()}) }

type unfiltered struct{ slog.Handler }

func (unfiltered) Enabled(context.Context, slog.Level) bool { return true }

// Audit returns such a logger that names the call and its user.
func (c *Call) Audit(log *slog.Logger) *slog.Logger {
	return Audit(log.With("edge", c.Edge, "user", clip(c.User), "route", clip(c.Path), "request", fmt.Sprintf("%.200s", c.Body)))
}

// clip bounds a text from an edge or a client.
func clip(text string) string { return fmt.Sprintf("%.1000s", text) }
