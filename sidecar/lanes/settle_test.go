package lanes

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/upstream"
)

func TestARestartIsNotLoggedAsAnError(t *testing.T) {
	for err, level := range map[error]string{errors.Join(upstream.ErrRestart): "level=INFO", errPoison: "level=ERROR"} {
		var out strings.Builder
		logFault(slog.New(slog.NewTextHandler(&out, nil)), err)
		want(t, out.String()+" has "+level, strings.Contains(out.String(), level), true)
	}
}
