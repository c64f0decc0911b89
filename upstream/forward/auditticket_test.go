package forward

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestAnAuditRenewsOnlyTheTicketOfAnUnmovedCursor(t *testing.T) {
	for _, tt := range []struct{ ticket, next, fingerprint, want int64 }{
		{ticket: 5, next: 10, want: 1},
		{ticket: 0, next: 10},
		{ticket: 5, next: 7},
		{ticket: 5, next: 12},
		{ticket: 5, next: 10, fingerprint: 3},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			a := startAudited(t, func(*audited, Source) {})
			st := a.ledger.State(Source{}, 0)
			st.lock()
			st.core, st.Ticket, st.Next, st.Fingerprint = a.id, tt.ticket, 10, tt.fingerprint
			st.unlock()
			a.restart(tt.next)
			time.Sleep(2 * AuditInterval)
			st.lock()
			defer st.unlock()
			if st.Ticket != tt.want {
				t.Errorf("%+v: ticket %d", tt, st.Ticket)
			}
		})
	}
}
