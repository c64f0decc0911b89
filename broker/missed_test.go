package broker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

func TestMessagesThatAreDeletedBeforeTheirGroupReadsThemAreReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), func(_ *Options, o *spool.Options) { o.SegmentBytes, o.MaxAge = 64<<10, time.Minute })
		for range 5 {
			e.mustSend("t", 0, "", string(filled(40<<10, "x")))
		}
		e.wantMax("t", 0, 5)
		e.createGroup("g")
		pull := pullHeader("t", 0, 1, "*", 0)
		e.want(e.commit("t", "g", 0, 1), protocol.Success)
		time.Sleep(5 * time.Minute)
		newcomer := *pull
		newcomer.ConsumerGroup = []byte("new")
		for _, h := range []*protocol.PullMessageRequest{pull, pull, &newcomer} {
			e.want(e.call(protocol.PullMessage, h, nil), protocol.PullOffsetMoved)
		}
		problems := e.broker.Problems()
		if len(problems) != 1 || problems[0].Kind != messagesMissed || !strings.Contains(problems[0].Cause, "missed 3 messages of t") {
			t.Errorf("problems: %+v", problems)
		}
	})
}

func TestMissesAddUpAndAreBoundedInNumberAndTime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var table missedTable
		for queue := range int32(2 * maxMissed) {
			for _, span := range [][2]int64{{0, 2}, {0, 3}, {7, 8}} {
				table.add(groupQueue{"g", "t", queue}, span[0], span[1])
			}
		}
		if got := table.Problems(); len(got) != 1 || !slices.Contains(strings.Fields(got[0].Cause), "1024") {
			t.Errorf("problems: %+v", got)
		}
		if time.Sleep(missedFor + time.Second); len(table.Problems()) > 0 {
			t.Error("a miss is listed for ever")
		}
	})
}
