package sockets

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

var errNoOwner = errors.New("no open socket of this host is at the other end of the connection")

// OwnerOf returns the user at the other end of a connection within this host. For TCP it reads the kernel's whole
// table of sockets. The error is errors.ErrUnsupported for a connection in memory, and on other systems than Linux.
func OwnerOf(conn net.Conn) (uint32, error) {
	if _, isSocket := conn.(syscall.Conn); !isSocket || runtime.GOOS != "linux" {
		return Unknown, errors.ErrUnsupported
	}
	if peer := PeerOf(conn); peer != nil {
		return peer.User, nil
	}
	theirs, ours := AddrPort(conn.RemoteAddr()), AddrPort(conn.LocalAddr())
	// An IPv4 connection of a dual-stack socket is in tcp6. A read can miss a line while the table changes.
	for _, table := range []string{"tcp", "tcp6", "tcp", "tcp6"} {
		file, err := os.Open("/proc/net/" + table)
		if err != nil && table == "tcp" {
			return Unknown, err
		}
		if err != nil { // a kernel without IPv6
			continue
		}
		user := findOwner(file, theirs, ours)
		_ = file.Close()
		if user != Unknown {
			return user, nil
		}
	}
	return Unknown, errNoOwner
}

// findOwner returns the user of the socket that leads from one address to another in a table of /proc/net, or Unknown.
func findOwner(table io.Reader, from, to netip.AddrPort) uint32 {
	const localColumn, remoteColumn, userColumn, inodeColumn = 1, 2, 7, 9
	locals, remotes := procForms(from), procForms(to)
	for lines := bufio.NewScanner(table); lines.Scan(); {
		row := strings.Fields(lines.Text())
		// A socket that its process has closed has no inode, and shows root as its user.
		if len(row) <= inodeColumn || row[inodeColumn] == "0" ||
			!slices.Contains(locals, row[localColumn]) || !slices.Contains(remotes, row[remoteColumn]) {
			continue
		}
		user, err := strconv.ParseUint(row[userColumn], 10, 32)
		if err == nil {
			return uint32(user)
		}
	}
	return Unknown
}

// procForms returns an address as the tables tcp and tcp6 write it: in words of the host's byte order.
func procForms(a netip.AddrPort) (forms []string) {
	for _, ip := range []netip.Addr{a.Addr(), netip.AddrFrom16(a.Addr().As16())} {
		var text []byte
		for word := range slices.Chunk(ip.AsSlice(), 4) {
			text = fmt.Appendf(text, "%08X", binary.NativeEndian.Uint32(word))
		}
		forms = append(forms, fmt.Sprintf("%s:%04X", text, a.Port()))
	}
	return forms
}
