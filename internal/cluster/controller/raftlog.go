package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// repeatInterval is the shortest time between two log lines with the same message.
const repeatInterval = 10 * time.Minute

// A quietLog writes a repeated message at debug level. Messages must be constants.
type quietLog struct {
	log    *slog.Logger
	mu     sync.Mutex
	logged map[string]time.Time
}

func newQuietLog(log *slog.Logger) *quietLog {
	return &quietLog{log: log, logged: map[string]time.Time{}}
}

// level returns the level at which to write the message now.
func (q *quietLog) level(wanted slog.Level, message string) slog.Level {
	q.mu.Lock()
	defer q.mu.Unlock()
	if wanted == slog.LevelDebug || time.Since(q.logged[message]) < repeatInterval {
		return slog.LevelDebug
	}
	q.logged[message] = time.Now()
	return wanted
}

// A raftLog passes Raft's log to slog, one level lower: Raft calls each failed heartbeat an error, and the
// controller itself logs what an operator must act on.
type raftLog struct {
	hclog.Logger // discards
	quiet        *quietLog
}

func (l raftLog) Info(message string, args ...any)  { l.write(slog.LevelDebug, message, args) }
func (l raftLog) Warn(message string, args ...any)  { l.write(slog.LevelInfo, message, args) }
func (l raftLog) Error(message string, args ...any) { l.write(slog.LevelWarn, message, args) }

// With drops its arguments. Raft uses it only for the details of a snapshot.
func (l raftLog) With(...any) hclog.Logger { return l }

func (l raftLog) write(level slog.Level, message string, args []any) {
	ctx := context.Background()
	if slices.ContainsFunc(args, closedHere) {
		level = slog.LevelDebug
	}
	if level = l.quiet.level(level, message); !l.quiet.log.Enabled(ctx, level) {
		return
	}
	var attrs []slog.Attr
	for ; len(args) >= 2; args = args[2:] {
		value := fmt.Sprint(args[1])
		if f, ok := args[1].(hclog.Format); ok && len(f) > 0 {
			value = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		attrs = append(attrs, slog.String("raft_"+fmt.Sprint(args[0]), value))
	}
	l.quiet.log.LogAttrs(ctx, level, "raft: "+message, attrs...)
}

// closedHere reports whether a log argument says that this process closed the socket, as each stop does.
func closedHere(arg any) bool {
	err, _ := arg.(error)
	return errors.Is(err, net.ErrClosed)
}
