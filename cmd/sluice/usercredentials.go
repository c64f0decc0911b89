package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/cmd/internal/node"
)

// credentialsFormat is read by client.LoadCredentials. TLS libraries take it as a CA file, because they skip text before PEM.
const credentialsFormat = `# Credentials for a Sluice core. Keep this file secret.
name_servers=%s
access_key=%s
secret_key=%s
%s`

const credentialsUsage = `wrote %[1]s; copy it to the application's host, and keep it secret
Commands:     -c %[2]s
Go SDK:       client.LoadCredentials(%[2]q)
Apache:       name servers %[3]s, access key %[4]s, and the file's secret_key
Apache Java:  -Dtls.enable=true -Dtls.test.mode.enable=false -Dtls.client.authServer=true -Dtls.client.trustCertPath=%[2]s
Apache Go:    WithTls(true); this client does not verify the server`

// createWithCredentials writes a credentials file, creates its user, and logs in with it. The file comes first, so that
// the command can be repeated with the same password after any failure.
func createWithCredentials(ctx context.Context, scope *clusterScope, a *clusteradmin.Admin, file, user string, settings clusteradmin.UserSettings) error {
	contact, err := scope.reach.contact(scope.cmd)
	if err != nil {
		return err
	}
	password, err := choosePassword(ctx, a, file, user, settings.Password)
	if err != nil {
		return err
	}
	o, err := writeCredentials(file, contact, user, password)
	if err != nil {
		return err
	}
	settings.Password, settings.MayExist, o.CallTimeout = password, true, scope.reach.timeout
	changes, err := a.CreateUser(ctx, user, settings)
	if err == nil {
		err = a.CheckLogin(ctx, o)
	}
	if err := scope.printChanges(changes, err, "saved", "up to date"); err != nil {
		return fmt.Errorf("%s is written, but does not work at every server; correct this and repeat the command: %w", file, err)
	}
	if first, _ := netip.ParseAddrPort(o.NameServers[0]); first.Addr().IsLoopback() {
		_ = printLine(scope.cmd.ErrOrStderr(), "warning: only this host can reach %s; see 'Open the core to applications' in docs/secure.md", first)
	}
	if *scope.json {
		return nil
	}
	usage := fmt.Sprintf(credentialsUsage, file, filepath.Base(file), strings.Join(o.NameServers, ";"), user)
	if contact.PublicGRPC != "" {
		usage += fmt.Sprintf("\nApache gRPC:  endpoint %s with TLS, and GRPC_DEFAULT_SSL_ROOTS_FILE_PATH=%s", contact.PublicGRPC, filepath.Base(file))
	}
	_, err = fmt.Fprintln(scope.cmd.OutOrStdout(), usage)
	return err
}

// choosePassword returns the given password, or else that in the user's existing file, or else a new one.
func choosePassword(ctx context.Context, a *clusteradmin.Admin, file, user, given string) (string, error) {
	old, err := client.LoadCredentials(file)
	switch {
	case exists(file) && old.AccessKey != user:
		return "", errors.Join(fmt.Errorf("%s exists and has no credentials of user %s; nothing was changed", file, user), err)
	case given+old.SecretKey == "" && a.CheckUser(ctx, user) == nil:
		return "", fmt.Errorf("user %q already exists; give its file with --out or its password with --password-file, "+
			"or first run 'sluice user delete --with-namesrv'", user)
	}
	return cmp.Or(given, old.SecretKey, rand.Text()), nil
}

func writeCredentials(file string, contact node.Contact, user, password string) (o client.Options, err error) {
	if contact.Authority == "" {
		return o, usagef("--out needs a core whose certificates come from gateway.authority; give -c the file that 'sluice init' has written. " +
			"If the core has its own tls.cert, leave out --out, and give applications your CA")
	}
	authority, err := certs.LoadAuthority(contact.Authority)
	if err != nil {
		return o, err
	}
	root, err := authority.ApplicationRoot()
	if err != nil {
		return o, err
	}
	dir, err := os.Stat(filepath.Dir(file))
	if err != nil {
		return o, err
	}
	nameServers := strings.Join(contact.NameServers, ";")
	if nameServers == contact.Local {
		nameServers = contact.Public
	}
	text := fmt.Appendf(nil, credentialsFormat, nameServers, user, password, root)
	if exists(file) {
		err = replaceFile(file, text)
	} else {
		err = newFile{file, text}.write(0o600, dir)
	}
	if err != nil {
		return o, err
	}
	return client.LoadCredentials(file)
}
