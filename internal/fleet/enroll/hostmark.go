package enroll

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// qemuAddress is the hardware address of every QEMU guest that was not given one.
const qemuAddress = "52:54:00:12:34:56"

var validMark = regexp.MustCompile(`^[\w-]{16}$`)

// HostMark returns a hash that identifies a data directory's path on this host, whatever is mounted there.
func HostMark(data string) string {
	// What cannot be read is left out.
	data, _ = filepath.Abs(data)
	name, _ := os.Hostname()
	interfaces, _ := net.Interfaces()
	return hostMark(os.DirFS("/"), interfaces, name, data)
}

// hostMark relies on network cards, because hosts from one image share their name and machine id. The addresses of
// virtual interfaces repeat on other hosts, so without a card the mark lasts only until the next boot.
func hostMark(root fs.FS, interfaces []net.Interface, name, data string) string {
	var cards, virtual []string
	for _, i := range interfaces {
		_, err := fs.Stat(root, "sys/class/net/"+i.Name+"/device")
		if address := i.HardwareAddr.String(); err == nil && address != "" && address != qemuAddress {
			cards = append(cards, address)
		} else {
			virtual = append(virtual, address)
		}
	}
	if len(cards) == 0 {
		boot, _ := fs.ReadFile(root, "proc/sys/kernel/random/boot_id")
		cards = slices.Concat(virtual, []string{string(boot)})
	}
	slices.Sort(cards)
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", cards, name, data))
	return shortID(encoding.EncodeToString(sum[:]))
}
