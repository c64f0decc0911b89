package control

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"

	"github.com/sluicemq/sluice/sockets"
)

// An abstract socket of Linux needs no file, but has no permissions either: anybody can bind its name or connect
// to it. So each end checks the user of the other.

// holdsNoSockets reports whether a bind failed because the file system cannot store a socket.
func holdsNoSockets(err error) bool {
	return runtime.GOOS == "linux" &&
		(errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EIO) || errors.Is(err, errors.ErrUnsupported))
}

// abstractAddress returns the address that stands for a path, however that is spelled, and the owner of its directory.
func abstractAddress(path string) (address string, owner uint32, err error) {
	dir, err := filepath.Abs(filepath.Dir(path))
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	var info syscall.Stat_t
	if err == nil {
		err = syscall.Stat(dir, &info)
	}
	// The device tells apart containers that share a network. These file systems have no stable inode numbers.
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s", info.Dev, filepath.Join(dir, filepath.Base(path))))
	return fmt.Sprintf("@sluice-%x", sum[:16]), info.Uid, err
}

func listenAbstract(path string) (*Socket, error) {
	address, _, err := abstractAddress(path)
	var l net.Listener
	if err == nil {
		l, err = net.Listen("unix", address)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on an abstract socket in place of %s: %w", path, err)
	}
	return &Socket{listener: userListener{l, []uint32{0, uint32(os.Geteuid())}}}, nil
}

// dialAbstract connects to a process of root, of the caller's user or of the directory's owner.
func dialAbstract(ctx context.Context, path string) (net.Conn, error) {
	address, owner, err := abstractAddress(path)
	if err != nil {
		return nil, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", address)
	if err == nil && !peerIsOneOf(conn, []uint32{0, uint32(os.Geteuid()), owner}) {
		return nil, errors.Join(fs.ErrPermission, conn.Close())
	}
	return conn, err
}

func peerIsOneOf(conn net.Conn, users []uint32) bool {
	peer := sockets.PeerOf(conn)
	return peer != nil && slices.Contains(users, peer.User)
}

// A userListener closes the connections of all but some users.
type userListener struct {
	net.Listener
	users []uint32
}

func (l userListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || peerIsOneOf(conn, l.users) {
			return conn, err
		}
		_ = conn.Close()
	}
}
