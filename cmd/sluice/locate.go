package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sockets"
)

// locateTimeout limits each step of the search. A closed port fails at once, so only a stalled host takes this long.
const locateTimeout = 10 * time.Second

// A locator finds the server on this host, for commands that were given no name server.
type locator struct {
	nameServer, sidecar string // default addresses
	process             *controlFlags
	environ             []string

	// orSidecar allows a sidecar that the user has not named. A host may have both roles, so a command that changes
	// topics, groups or users must not take the sidecar for a name server that is down.
	orSidecar bool
}

func newLocator(process *controlFlags, environ []string) locator {
	return locator{nameServer: "127.0.0.1:9876", sidecar: "127.0.0.1:9800", process: process, environ: environ}
}

// find returns the contact of the process that -c, --data or --instance names. Without these flags it returns the first
// that accepts connections of: the default name server, the process that 'sluice status' finds, the default sidecar.
// Sidecars count only with orSidecar. If there is none, it returns the default name server, which may start later.
// A contact has a credential only together with the addresses of the same process.
func (l locator) find(ctx context.Context) (node.Contact, error) {
	if l.process.file() != "" {
		return l.fromFile(ctx)
	}
	own, err := l.askProcess(ctx)
	if l.process.named() {
		return own, err
	}
	usable := len(own.NameServers) > 0 && (l.orSidecar || !own.Sidecar)
	switch {
	case usable && (own.Local == l.nameServer || slices.Contains(own.NameServers, l.nameServer)):
		return own, nil
	case accepts(ctx, l.nameServer):
	case usable:
		return own, nil
	case errors.Is(err, control.ErrNobody) && l.process.namedByEnvironment(): // a sidecar on the default port is another one
	case l.orSidecar && accepts(ctx, l.sidecar):
		return node.Contact{NameServers: []string{l.sidecar}, Sidecar: true}, nil
	}
	return node.Contact{NameServers: []string{l.nameServer}}, nil
}

// fromFile returns the contact for the file of -c. For a configuration, it prefers the process that runs with the file, whose working
// directory, variables and systemd credentials a command lacks.
func (l locator) fromFile(ctx context.Context) (node.Contact, error) {
	file := l.process.file()
	if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		if o, err := client.LoadCredentials(file); !errors.Is(err, client.ErrNoCredentials) && !errors.Is(err, os.ErrPermission) {
			return node.Contact{NameServers: o.NameServers, Admin: signature.Credentials{AccessKey: o.AccessKey, SecretKey: o.SecretKey}, ClientTLS: o.TLS}, err
		}
	}
	if own, err := l.askProcess(ctx); err == nil && sameFile(own.File, file) {
		return own, nil
	}
	c, err := configs.Loader{File: file, Environ: l.environ, Outside: true}.Load()
	if err != nil {
		return node.Contact{}, usageError{err}
	}
	return node.ContactOf(c), nil
}

func sameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

func (l locator) askProcess(ctx context.Context) (contact node.Contact, err error) {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	err = l.process.callLocal(ctx, http.MethodGet, node.ContactRoute, nil, &contact)
	if err != nil {
		return node.Contact{}, fmt.Errorf("cannot find the local server: %w", err)
	}
	return contact, nil
}

// accepts reports whether something listens at address. A listener that is too busy to respond counts.
func accepts(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	conn, err := sockets.Dial(ctx, address)
	if err != nil {
		return ctx.Err() != nil
	}
	_ = conn.Close()
	return true
}
