package enroll

import (
	"net"
	"testing"
	"testing/fstest"
)

func TestMarkSurvivesABootAndTellsHostsOfOneImageApart(t *testing.T) {
	mark := func(boot, device, address, data string) string {
		root := fstest.MapFS{"sys/class/net/card/device": {}, "proc/sys/kernel/random/boot_id": {Data: []byte(boot)}}
		hardware, err := net.ParseMAC(address)
		must(t, err)
		return hostMark(root, []net.Interface{{Name: "lo"}, {Name: device, HardwareAddr: hardware}}, "image", data)
	}
	const a, b = "00:00:5e:00:53:01", "00:00:5e:00:53:02"
	if mark("1", "card", a, "/data") != mark("2", "card", a, "/data") {
		t.Error("a boot changes the mark")
	}
	seen := map[string]bool{}
	for i, m := range []string{
		mark("1", "card", a, "/data"), mark("1", "card", b, "/data"), mark("1", "card", a, "/other"),
		mark("1", "veth", a, "/data"), mark("1", "veth", b, "/data"), mark("2", "veth", a, "/data"),
		mark("1", "card", qemuAddress, "/data"), mark("2", "card", qemuAddress, "/data"),
	} {
		if seen[m] {
			t.Errorf("host %d has another's mark", i)
		}
		seen[m] = true
	}
}
