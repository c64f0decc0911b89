package enroll

import "testing"

func TestTokenKeepsWhatItWasNotGiven(t *testing.T) {
	for _, c := range []struct {
		claims Claims
		want   Keeps
	}{
		{Claims{Send: DefaultSend(), Receive: DefaultReceive()}, Keeps{Send: true, Receive: true}},
		{Claims{Send: DefaultSend(), SendGiven: true, Receive: DefaultReceive()}, Keeps{Receive: true}},
		{Claims{Send: DefaultSend(), Receive: DefaultReceive(), ReceiveGiven: true}, Keeps{Send: true}},
		// Earlier releases mark no flag.
		{Claims{Send: []string{"sales"}, Receive: DefaultReceive()}, Keeps{Receive: true}},
		{Claims{Send: DefaultSend()}, Keeps{Send: true}},
	} {
		if got := c.claims.Keeps(); got != c.want {
			t.Errorf("%+v keeps %+v, want %+v", c.claims, got, c.want)
		}
	}
}
