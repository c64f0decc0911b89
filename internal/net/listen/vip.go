package listen

import (
	"net"
	"strconv"
)

// VIPAddress returns the address of the VIP port, which is two below that of listen. It returns "" for
// port 0: the port below one that the kernel selects belongs to others.
func VIPAddress(listen string) string {
	host, text, _ := net.SplitHostPort(listen)
	if port, _ := strconv.Atoi(text); port > 2 {
		return net.JoinHostPort(host, strconv.Itoa(port-2))
	}
	return ""
}
