package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// nameServerVariable is the environment variable that RocketMQ's tools read too.
const nameServerVariable = "NAMESRV_ADDR"

// reach holds the flags of commands that talk to a cluster.
type reach struct {
	nameServers []string // from -n
	fromEnviron string   // $NAMESRV_ADDR
	local       locator
	tls         *tlsFlags
	timeout     time.Duration
	accessKey   string
	secretFile  string
	verbose     bool
	signs       bool // the client has a credential
	established bool // a request has succeeded, so the connection flags are right
	// servers says what the command expects at the addresses that it has found by itself, such as "the core".
	servers map[string]string

	// guardsPassword says that the command sends a password, so a connection to another host must have TLS.
	guardsPassword bool

	// onWarning, if set, makes the client log warnings without --verbose, and receives the error of each.
	onWarning func(error)
}

// addReachFlags adds the connection flags of an administrative command, which uses a sidecar only if the user names it.
func addReachFlags(cmd *cobra.Command, s streams) *reach {
	r := addNameServerFlags(cmd, "`ADDR` of a name server or sidecar (host:port or unix:/path); separate several with ';' or ','; $"+
		nameServerVariable+" or a process on this host replaces the default")
	r.fromEnviron = strings.TrimSpace(configs.Loader{Environ: s.environ}.Variable(nameServerVariable))
	cmd.Flags().StringP("config", "c", "", "take the name server and the credential (access.admin) from this configuration `FILE`, or from a credentials file")
	r.local = newLocator(addProcessFlags(cmd), s.environ)
	cmd.Flags().Lookup("namesrv").DefValue = "[" + r.local.nameServer + "]"
	cmd.MarkFlagsMutuallyExclusive("namesrv", "data", "instance")
	durationVar(cmd, &r.timeout, "timeout", 3*time.Second, "time limit of each request")
	cmd.Flags().StringVar(&r.accessKey, "access-key", "", "sign requests as this `USER`; default: access.admin of the local process")
	cmd.Flags().StringVar(&r.secretFile, "secret-key-file", "", "`FILE` that contains the user's secret key")
	cmd.Flags().BoolVarP(&r.verbose, "verbose", "v", false, "log the client's activity to stderr, and print errors in full")
	return r
}

// addClientFlags is addReachFlags for a command that sends or reads. Without a name server, it uses this host's sidecar.
func addClientFlags(cmd *cobra.Command, s streams) *reach {
	r := addReachFlags(cmd, s)
	r.local.orSidecar = true
	return r
}

// addNameServerFlags adds the TLS flags, and -n with the given help.
func addNameServerFlags(cmd *cobra.Command, usage string) *reach {
	r := &reach{tls: addTLSFlags(cmd)}
	cmd.Flags().VarP(nameServerFlag{r}, "namesrv", "n", usage)
	return r
}

// nameServerFlag is the value of -n. Completion finds a command's other connection flags through it.
type nameServerFlag struct{ *reach }

func (f nameServerFlag) Type() string { return "stringSlice" }

func (f nameServerFlag) String() string { return strings.Join(f.nameServers, ";") }

func (f nameServerFlag) Set(list string) error {
	if strings.Contains(list, "://") {
		return errors.New("want a name server's host:port; commands cannot pass a gateway, so run them in the core's network")
	}
	f.nameServers = append(f.nameServers, list)
	return nil
}

// named reports whether the user has named the name servers. No other server is contacted then.
func (r *reach) named() bool { return r.nameServers != nil || r.fromEnviron != "" }

// contact returns the servers to use. It has a credential only for the servers of a local process, or from -c.
func (r *reach) contact(cmd *cobra.Command) (contact node.Contact, err error) {
	process, named := r.local.process, r.nameServers
	if named == nil && r.fromEnviron != "" && !process.named() {
		named = []string{r.fromEnviron}
	}
	if named == nil || process.file() != "" {
		if contact, err = r.local.find(cmd.Context()); err != nil {
			return contact, err
		}
	}
	switch {
	case named != nil:
		contact.NameServers = splitAddresses(named)
	case !process.named() && namesServer(cmd):
		contact = node.Contact{NameServers: contact.NameServers}
	case len(contact.NameServers) == 0:
		return contact, errors.New("the process has neither a name server nor a RocketMQ input; name a server with -n")
	}
	return contact, nil
}

// namesServer reports whether a flag other than -n gives the address of a server.
func namesServer(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"broker", "server"}, func(name string) bool {
		flag := cmd.Flag(name)
		return flag != nil && flag.Changed && strings.Contains(flag.Value.String(), ":")
	})
}

// credentials returns those of the flags, or else those of the contact.
func (r *reach) credentials(cmd *cobra.Command, contact node.Contact) (c signature.Credentials, err error) {
	switch {
	case !cmd.Flags().Changed("access-key") && contact.AdminError != "":
		return c, usagef("%s; run the command as root or as the service's user, in the service's working directory, "+
			"or give --access-key and --secret-key-file", contact.AdminError)
	case !cmd.Flags().Changed("access-key"):
		return contact.Admin, nil
	case r.secretFile != "":
		if c.SecretKey, err = configs.ReadSecret(r.secretFile); err != nil {
			return c, usagef("--secret-key-file: %v", err)
		}
	}
	c.AccessKey = r.accessKey
	return c, nil
}

// with runs f with a client, and returns when the client has shut down.
func (r *reach) with(cmd *cobra.Command, f func(ctx context.Context, c *client.Client) error) error {
	c, err := r.newClient(cmd)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(cmd.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	err = f(ctx, c)
	if err == nil && concernsAllBrokers(cmd) {
		warnAway(ctx, cmd.ErrOrStderr(), c)
	}
	stop()
	return r.plain(errors.Join(r.explain(err, c.NameServers()), <-ended))
}

// runE returns the RunE of a command that has nothing to check before it connects.
func (r *reach) runE(f func(context.Context, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return r.with(cmd, func(ctx context.Context, c *client.Client) error { return f(ctx, c, args) })
	}
}

// checkFlags returns a usage error if the connection flags are wrong by themselves.
func (r *reach) checkFlags(cmd *cobra.Command) error {
	if r.timeout <= 0 {
		return usagef("--timeout must be positive, not %s", r.timeout)
	}
	if cmd.Flags().Changed("access-key") != cmd.Flags().Changed("secret-key-file") {
		return usagef("give --access-key and --secret-key-file together")
	}
	return nil
}

func (r *reach) newClient(cmd *cobra.Command) (*client.Client, error) {
	err := r.checkFlags(cmd)
	if err != nil {
		return nil, err
	}
	network, err := r.tls.network()
	if err != nil {
		return nil, err
	}
	contact, err := r.contact(cmd)
	if err != nil {
		return nil, err
	}
	credentials, err := r.credentials(cmd, contact)
	if err != nil {
		return nil, err
	}
	if network == nil && contact.ClientTLS != nil {
		network = tlsNetwork{Network: sockets.OrSystem(nil), config: contact.ClientTLS}
	} else if network == nil {
		network = contact.TLS.Network(nil)
	}
	if r.guardsPassword {
		network = confidentialNetwork{sockets.OrSystem(network)}
	}
	r.signs = credentials.AccessKey != ""
	r.noteServers(contact)
	log := r.logger(cmd)
	log.Debug("connecting", "namesrv", strings.Join(contact.NameServers, ";"), "user", credentials.AccessKey)
	c, err := client.New(client.Options{
		NameServers: contact.NameServers, CallTimeout: r.timeout, Network: network, Signer: signature.NewSigner(credentials), Logger: log,
	})
	if err != nil {
		return nil, usageError{err}
	}
	return c, nil
}

func (r *reach) logger(cmd *cobra.Command) *slog.Logger {
	o := &slog.HandlerOptions{Level: slog.LevelWarn}
	if r.verbose {
		o.Level = slog.LevelDebug
	} else if r.onWarning == nil {
		return slog.New(slog.DiscardHandler)
	}
	o.ReplaceAttr = func(_ []string, a slog.Attr) slog.Attr {
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.AnyValue(r.plain(err))
		}
		return a
	}
	var handler slog.Handler = slog.NewTextHandler(cmd.ErrOrStderr(), o)
	if r.onWarning != nil {
		handler = warningHandler{handler, r}
	}
	return slog.New(handler)
}

// explain adds the likely remedy to a connection error.
func (r *reach) explain(err error, addresses []string) error {
	switch {
	case r.established, errcode.ReasonOf(err) == errcode.OtherHost, errors.Is(err, errPlainPassword):
	case !r.signs && r.local.process != nil && errcode.Is(err, protocol.NoPermission):
		advice := "give -c with the server's configuration or a credentials file, or --access-key and --secret-key-file"
		if r.local.process.named() {
			advice = "give --access-key and --secret-key-file, because the configuration has no access.admin"
		}
		if errcode.ReasonOf(err) == errcode.LoginRejected && !r.verbose {
			return plainError{"the server needs a login (NO_PERMISSION); " + advice, err}
		}
		return fmt.Errorf("%w; to log in, %s", err, advice)
	case closedByServer(err):
		return r.tls.explainClosed(err)
	case errors.Is(err, remoting.ErrNotSent) && !isHandshakeError(err) && !r.named() && !r.local.process.named() && addresses[0] == r.local.nameServer:
		return fmt.Errorf("%w; to use a sidecar or a server on another host, set -n or %s", err, nameServerVariable)
	}
	return err
}

// noteServers records what the contact's addresses are, unless the user has named them.
func (r *reach) noteServers(contact node.Contact) {
	if r.named() {
		return
	}
	server := "the core"
	if contact.Sidecar {
		server = "the sidecar"
	}
	r.servers = map[string]string{}
	for _, address := range contact.NameServers {
		r.servers[address] = server
	}
}

// plain words the failed requests in an error for people. With --verbose, it keeps the whole chain.
func (r *reach) plain(err error) error {
	if err == nil || r.verbose {
		return err
	}
	return plainError{plainText(err.Error(), func(address string) string { return cmp.Or(r.servers[address], "the server") }), err}
}

// closedByServer reports whether a server accepted the connection and closed it without a response.
func closedByServer(err error) bool {
	call, ok := errors.AsType[*remoting.CallError](err)
	if !ok || isHandshakeError(err) || slices.ContainsFunc([]error{remoting.ErrTimeout, context.Canceled, context.DeadlineExceeded, client.ErrClosed},
		func(other error) bool { return errors.Is(err, other) }) {
		return false
	}
	op, ok := errors.AsType[*net.OpError](call.Err)
	return !ok || op.Op != "dial"
}

// splitAddresses flattens lists such as "a:9876;b:9876" and drops empty entries.
func splitAddresses(lists []string) (addresses []string) {
	for _, list := range lists {
		for address := range strings.SplitSeq(strings.ReplaceAll(list, ",", ";"), ";") {
			if address = strings.TrimSpace(address); address != "" {
				addresses = append(addresses, address)
			}
		}
	}
	return addresses
}
