package configs

import (
	"fmt"
	"testing"
)

func TestBrokerDefaultsToTheNameServerOfItsProcess(t *testing.T) {
	for _, tt := range []struct {
		settings []string
		want     string
	}{
		{nil, "[127.0.0.1:9876]"},
		{[]string{"namesrv.listen=127.0.0.2:1"}, "[127.0.0.2:1]"},
		{[]string{"namesrv.listen=10.0.0.1:9876"}, "[10.0.0.1:9876]"},
		{[]string{"namesrv.listen=[::1]:1"}, "[[::1]:1]"},
		{[]string{"namesrv.listen=0.0.0.0:1"}, "[127.0.0.1:1]"},
		{[]string{"namesrv.listen=[::]:1"}, "[127.0.0.1:1]"},
		{[]string{"namesrv.listen=127.0.0.1:1", "broker.namesrv=127.0.0.1:9876"}, "[127.0.0.1:9876]"},
		{[]string{"namesrv.listen=127.0.0.1:1", "roles=broker"}, "[127.0.0.1:9876]"},
	} {
		c, err := Loader{Set: tt.settings}.Load()
		if err != nil {
			t.Fatalf("%q: %v", tt.settings, err)
		}
		if got := fmt.Sprint(c.Broker.Namesrv); got != tt.want {
			t.Errorf("%q: broker.namesrv is %s, want %s", tt.settings, got, tt.want)
		}
	}
}
