package election

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestAControllerThatIsTooOldIsRefused(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dial := func(context.Context, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go func() {
				_, _ = theirs.Write(encode(View{Record: Record{Term: 7}, Voters: 1, Leader: true})) // the client may have left
				_, _ = io.Copy(io.Discard, theirs)
			}()
			return ours, nil
		}
		client := NewClient(ClientOptions{Controllers: []string{"old"}, Dial: dial, Report: func() Report { return report(1) }})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		client.Run(ctx)
		const want = "the controller at old: it runs a release before 0.0.2211; upgrade it"
		if problems := client.Contact().Problems; len(problems) != 1 || !strings.Contains(problems[0], want) {
			t.Errorf("the problems are %q, want %q", problems, want)
		}
		if view := client.View(); view.Leader || view.Record.Term != 0 {
			t.Errorf("the view is %+v, want none", view)
		}
	})
}
