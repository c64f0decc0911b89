package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/protocol/signature"
)

// reach are the flags of commands that talk to a cluster.
type reach struct {
	nameServers []string
	timeout     time.Duration
	accessKey   string
	secretFile  string
	verbose     bool
	warn        bool // log warnings even so: for commands that would else wait in silence
}

func addReachFlags(cmd *cobra.Command, s streams) *reach {
	r := &reach{}
	fallback := cmp.Or(strings.TrimSpace(configs.Loader{Environ: s.environ}.Variable("NAMESRV_ADDR")), "127.0.0.1:9876")
	cmd.Flags().StringSliceVarP(&r.nameServers, "namesrv", "n", []string{fallback},
		"name server `ADDR` (host:port or unix:/path), repeatable or separated by ',' or ';'; $NAMESRV_ADDR sets the default; a sidecar's RocketMQ door serves as one")
	durationVar(cmd, &r.timeout, "timeout", 3*time.Second, "of one call")
	cmd.Flags().StringVar(&r.accessKey, "access-key", "", "`USER` that signs the requests, for servers that know their users")
	cmd.Flags().StringVar(&r.secretFile, "secret-key-file", "", "`FILE` with that user's secret key")
	cmd.MarkFlagsRequiredTogether("access-key", "secret-key-file")
	cmd.Flags().BoolVarP(&r.verbose, "verbose", "v", false, "log what the client does on stderr")
	return r
}

// with runs f with a client, and returns when the client has said goodbye to its servers.
func (r *reach) with(cmd *cobra.Command, f func(ctx context.Context, c *client.Client) error) error {
	if r.timeout <= 0 {
		return usagef("--timeout: want a positive duration, have %s", r.timeout)
	}
	log := slog.New(slog.DiscardHandler)
	if r.verbose || r.warn {
		level := slog.LevelWarn
		if r.verbose {
			level = slog.LevelDebug
		}
		log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: level}))
	}
	var secret string
	if r.secretFile != "" {
		var err error
		if secret, err = configs.ReadSecret(r.secretFile); err != nil {
			return usagef("--secret-key-file: %v", err)
		}
	}
	signer := signature.NewSigner(signature.Credentials{AccessKey: r.accessKey, SecretKey: secret})
	c, err := client.New(client.Options{NameServers: splitAddresses(r.nameServers), CallTimeout: r.timeout, Signer: signer, Logger: log})
	if err != nil {
		return usageError{err}
	}
	ctx, stop := context.WithCancel(cmd.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	err = f(ctx, c)
	stop()
	return errors.Join(err, <-ended)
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
