package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/internal/net/listen"
)

// lookupTimeout limits each of Check's DNS queries.
const lookupTimeout = 5 * time.Second

// checkDirectory returns why the process could neither write into dir nor create it.
func checkDirectory(dir string) error {
	_, err := os.Lstat(dir)
	if parent := filepath.Dir(dir); parent != dir && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR)) {
		return checkDirectory(parent)
	}
	info, err := os.Stat(dir)
	switch {
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory", dir)
	}
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		return fmt.Errorf("cannot write to %s: %w", dir, err)
	}
	return nil
}

// probe returns why the listener could not be opened. With running, the address may be in use.
func probe(l listen.Listener, running bool) error {
	if l.Network.IsUnix() {
		return checkSocketFile(l.Path())
	}
	ip, port, err := resolve(l.Address)
	if err != nil {
		return err
	}
	err = tryBind(ip, port, l.Network == listen.UDP)
	if err == nil || running && errors.Is(err, unix.EADDRINUSE) {
		return nil
	}
	return fmt.Errorf("cannot listen on %s: %w", l.Address, err)
}

func checkSocketFile(path string) error {
	info, err := os.Lstat(path)
	switch {
	case err != nil:
		return checkDirectory(filepath.Dir(path))
	case info.Mode().Type() != fs.ModeSocket:
		return fmt.Errorf("%s exists and is not a socket", path)
	}
	return nil
}

// tryBind binds a socket and closes it. A TCP socket never listens, so it keeps no server from starting meanwhile.
func tryBind(ip netip.Addr, port int, udp bool) error {
	family, kind, address := unix.AF_INET6, unix.SOCK_STREAM, unix.Sockaddr(&unix.SockaddrInet6{Port: port, Addr: ip.As16()})
	switch {
	case ip.Zone() != "":
		return nil // it would need the interface's index
	case ip.IsUnspecified(): // package net falls back to IPv4
		family, address = unix.AF_INET, &unix.SockaddrInet4{Port: port}
	case ip.Is4():
		family, address = unix.AF_INET, &unix.SockaddrInet4{Port: port, Addr: ip.As4()}
	}
	if udp {
		kind = unix.SOCK_DGRAM
	}
	fd, err := unix.Socket(family, kind, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return err
	}
	return unix.Bind(fd, address)
}

// checkAdvertised returns why a broker could not put an address into message ids. The address may be empty.
func checkAdvertised(address string) error {
	if address == "" {
		return nil
	}
	_, _, err := resolve(address)
	return err
}

// resolve prefers IPv4, as package net does for a listener.
func resolve(address string) (ip netip.Addr, port int, err error) {
	host, service, _ := net.SplitHostPort(address) // the configuration is valid
	port, _ = strconv.Atoi(service)
	if ip, err = netip.ParseAddr(host); err == nil {
		return ip.Unmap(), port, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for _, found := range all {
		if !ip.IsValid() || !ip.Is4() && found.Unmap().Is4() {
			ip = found.Unmap()
		}
	}
	return ip, port, err
}
