package controller

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestRaftLogOmitsTheErrorsOfAStop(t *testing.T) {
	var out strings.Builder
	log := raftLog{quiet: newQuietLog(slog.New(slog.NewTextHandler(&out, nil)))}
	log.Error("failed to decode", "error", &net.OpError{Op: "read", Err: net.ErrClosed})
	log.Error("failed to decode", "error", io.ErrUnexpectedEOF)
	if got := out.String(); strings.Contains(got, "closed") || !strings.Contains(got, "unexpected EOF") {
		t.Errorf("the log should have only the second error:\n%s", got)
	}
}
