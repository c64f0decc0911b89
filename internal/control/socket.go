package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

const (
	maxAddress = 100             // bytes of a path that fit into the address of a socket
	lastCalls  = 2 * time.Second // for calls under way to see that their context has ended
)

// A Socket is bound and serves nothing before Run.
type Socket struct {
	listener net.Listener
	path     string // empty for an abstract socket
}

// Listen binds a socket that only its owner and root can use, on Linux at a path of any length. It
// replaces one that a crash has left, but none that is served. On a file system without sockets, such
// as exFAT, it binds an abstract socket that stands for the path.
func Listen(path string) (*Socket, error) {
	conn, err := dial(context.Background(), path)
	if err == nil {
		conn.Close()
		return nil, fmt.Errorf("%s is served by another process", path)
	}
	if info, err := os.Lstat(path); err == nil && isLeftover(info) {
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	l, err := addressed(path, func(address string) (net.Listener, error) {
		return (&net.ListenConfig{Control: makePrivate}).Listen(context.Background(), "unix", address)
	})
	if holdsNoSockets(err) {
		_ = os.Remove(path) // see isLeftover
		return listenAbstract(path)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // by then its address may lead elsewhere
	socket := &Socket{l, path}
	if runtime.GOOS != "linux" { // see makePrivate
		if err := os.Chmod(path, 0o600); err != nil {
			return nil, errors.Join(err, socket.Close())
		}
	}
	return socket, nil
}

// isLeftover reports whether a file is a socket, or the empty file that a failed bind leaves on some FUSE file systems.
func isLeftover(info fs.FileInfo) bool {
	return info.Mode().Type() == fs.ModeSocket || info.Mode().IsRegular() && info.Size() == 0
}

// makePrivate sets the mode that the file will be made with: after the bind it would be too late.
// Only Linux allows that. Elsewhere the umask applies until Listen has changed the mode.
func makePrivate(_, _ string, c syscall.RawConn) error {
	if runtime.GOOS != "linux" {
		return nil
	}
	var refused error
	err := c.Control(func(fd uintptr) { refused = syscall.Fchmod(int(fd), 0o600) })
	return errors.Join(err, refused)
}

// Run serves until ctx ends, which ends the contexts of all requests, and closes the socket.
func (s *Socket) Run(ctx context.Context, h http.Handler) error {
	server := &http.Server{
		Handler: h, ReadHeaderTimeout: 10 * time.Second,
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := server.Serve(s.listener); ctx.Err() == nil {
		return err
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastCalls)
	defer cancel()
	_ = server.Shutdown(last) // who is still there is cut off
	return nil
}

// Close removes a socket that will not run.
func (s *Socket) Close() error {
	if s.path == "" {
		return s.listener.Close()
	}
	return errors.Join(os.Remove(s.path), s.listener.Close())
}

func dial(ctx context.Context, path string) (net.Conn, error) {
	conn, err := addressed(path, func(address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", address)
	})
	if errors.Is(err, fs.ErrNotExist) && runtime.GOOS == "linux" {
		return dialAbstract(ctx, path)
	}
	return conn, err
}

// addressed calls f with an address of the path. A long one is reached through a descriptor of
// its directory.
func addressed[T any](path string, f func(address string) (T, error)) (none T, err error) {
	if len(path) <= maxAddress && filepath.IsAbs(path) { // "@data/…" would be an abstract socket, open to all
		return f(path)
	}
	if runtime.GOOS != "linux" { // without /proc, the path has to fit
		if !filepath.IsAbs(path) {
			path = "./" + path
		}
		return f(path)
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return none, err
	}
	defer dir.Close()
	return f(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
}
