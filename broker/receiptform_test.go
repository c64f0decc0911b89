package broker

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestReceiptFormsAgreeWithTheEncoder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, host := range []string{"10.0.0.1:10911", "34.34.34.34:8738", "[2222:2222:2222:2222:1111:1111:1144:4444]:1"} {
		for _, gate := range []Gate{nil, struct{ Gate }{}} {
			s := &sender{producePath: &producePath{admission: admission{storeHost: netip.MustParseAddrPort(host), region: defaultRegion, gate: gate}}}
			forms := s.newReceiptForms()
			for range 2000 {
				o := &owed{opaque: int32(rng.Uint32()) >> rng.IntN(32), queueID: rng.Int32() >> rng.IntN(32), count: 1, numbered: rng.IntN(2) == 0}
				logOffset, queueOffset, level := rng.Int64()>>rng.IntN(64), rng.Int64()>>rng.IntN(64), protocol.Level(rng.IntN(len(forms)))
				r := receipt{owed: o, offset: queueOffset, ids: message.AppendOffsetID(nil, s.storeHost, logOffset)}
				want := s.appendReceipt([]byte("earlier"), r, protocol.Success, level)
				if got := forms.of(o, level).append([]byte("earlier"), o, logOffset, queueOffset); !bytes.Equal(got, want) {
					t.Fatalf(" got: %q\nwant: %q", got, want)
				}
			}
		}
	}
}
