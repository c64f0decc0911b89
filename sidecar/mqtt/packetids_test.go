package mqtt

import (
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
)

func TestPacketIDsContinueAfterRestarts(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		l := s.connect(5, "l", lasting)
		l.subscribe("t", 1)
		for want := uint16(1); want <= 3; want++ {
			s.connect(5, "p").publish(1, 1, "t", "a")
			id := l.expect(packets.PUBLISH).PacketID
			if id != want {
				t.Errorf("got the packet id %d, want %d", id, want)
			}
			l.ack(packets.PUBACK, id)
			time.Sleep(time.Second)
			for range 2 { // the second start reads a snapshot
				s.stop()
				s.start(true)
			}
			l = s.connect(5, "l", lasting)
		}
	})
}
