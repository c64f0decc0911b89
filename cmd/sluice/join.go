package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/protocol/cargo"
)

const joinTimeout = 30 * time.Second

func newJoin(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join TOKEN",
		Short: "Make this host an edge of a core",
		Long: `Make a key, get a certificate with a token of 'sluice edge token', and write the configuration of a sidecar that
forwards to the core. With - as the token, it is read from standard input. HTTPS_PROXY applies.

On a host with the package, root's default file is /etc/sluice/sluice.yaml. Its example address is replaced.
The file gets sidecar.remote: manage, which lets the core inspect and configure the edge, and sidecar.commands,
which fetches the commands of 'sluice edge send' if the token allows that.
No other file is changed. An edge joins again with the same -c, if its status says join-needed or the token is for its id.
It keeps its configuration and its messages, and needs a restart.`,
		Example: "  sluice join sluice1-eyJh... -c edge.yaml\n  sluice join - --id plant-7 < token.txt",
		Args:    cobra.MinimumNArgs(1), // a shell splits a wrapped token
	}
	target, asJSON := addSetupFlags(cmd, s), addJSONFlag(cmd)
	id := cmd.Flags().String("id", "", "the edge's `ID`; default: the token's, or the host name with a random suffix")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		token, err := readToken(cmd, args)
		if err != nil {
			return err
		}
		if err := cargo.CheckEdge(*id); err != nil && cmd.Flags().Changed("id") {
			return usagef("--id: %v", err)
		}
		preferPackagedConfig(cmd, s.environ)
		to, err := target()
		if err != nil {
			return err
		}
		j := joining{to: to, token: token, id: *id, ownData: cmd.Flags().Changed("data")}
		next, err := j.run(cmd.Context(), s.environ)
		if err != nil {
			return err
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), map[string]string{"edge": j.edge, "config": to.file})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "joined as edge %s\n%s\n", j.edge, next)
		return err
	}
	return cmd
}

func readToken(cmd *cobra.Command, args []string) (*enroll.Token, error) {
	text := strings.Join(args, "")
	if text == "-" {
		input, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), 64<<10))
		if err != nil {
			return nil, err
		}
		text = string(input)
	}
	if _, err := enroll.ParseToken(args[0]); err == nil && len(args) > 1 {
		return nil, usagef("the token is the only argument; give an id with --id, and a file with -c")
	}
	token, err := enroll.ParseToken(text)
	if err != nil {
		return nil, usageError{err}
	}
	return token, nil
}

// A joining is one run of the command.
type joining struct {
	to      setup
	token   *enroll.Token
	id      string
	ownData bool // --data was given
	example bool // the file has the package's example address, which the core's replaces

	edge string // the id that the core has given
}

// run returns what the user does next.
func (j *joining) run(ctx context.Context, environ []string) (next string, err error) {
	c, configured := &configs.Config{Data: j.to.data}, exists(j.to.file)
	if configured {
		if c, err = j.existingConfig(environ); err != nil {
			return "", err
		}
	}
	member, err := j.openMember(c)
	if err != nil {
		return "", err
	}
	j.edge = member.Edge()
	dir := filepath.Join(c.Data, enroll.DirName)
	if role, _, _ := c.Replicated(); role == configs.RoleSidecar && !j.example && member.Refusal() == nil && member.JoinedWith(j.token) {
		return "The pair has joined with this token already.", nil
	}
	if onlyFileMissing := (!configured || j.example) && member.Refusal() == nil && member.JoinedWith(j.token); !member.Needs(j.token) && !onlyFileMissing {
		return "", fmt.Errorf("this host has joined as edge %s already, and nothing was changed; use a new token with --id %[1]s, or stop the sidecar and remove %s", j.edge, member.Files())
	}
	if j.example {
		if err := j.join(ctx, member, dir); err != nil {
			return "", err
		}
		return fmt.Sprintf("wrote the core's address to %s\nStart or restart the sidecar: %s", j.to.file, j.to.restart()), j.replaceExample()
	}
	if configured {
		return "Restart the sidecar.", j.join(ctx, member, dir)
	}
	// The file comes first, so that no token is used up for one that cannot be written.
	if err := j.to.create(newFile{j.to.file, j.edgeConfig()}); err != nil {
		return "", err
	}
	if err := j.join(ctx, member, dir); err != nil {
		return "", errors.Join(err, os.Remove(j.to.file))
	}
	return fmt.Sprintf("wrote %s\nStart the sidecar: %s", j.to.file, j.to.start()), nil
}

func (j *joining) edgeConfig() []byte {
	return fmt.Appendf(nil, `# An edge that has joined a core. Its key is in the data directory. See docs/fleet.md.
roles: [sidecar]
data: %s

sidecar:
  remote: manage # what the core may do: off, read or manage
%s
  upstreams:
    core:
      url: %s
`, yamlText(j.to.data), commandsLine(j.token), yamlText(gateway.EnrolledURLs(j.token.Addresses)))
}

// commandsLine returns the line of a configuration that sets sidecar.commands, as far as the token allows it.
func commandsLine(token *enroll.Token) string {
	return fmt.Sprintf("  commands: %t # fetch the core's commands into the local topic commands", access.Allows(token.Receive, enroll.CommandTopic))
}

// replaceExample reads the file again, because it may have been edited during the join.
func (j *joining) replaceExample() error {
	text, err := os.ReadFile(j.to.file)
	if edited := withGateways(text, j.token); edited != nil {
		err = replaceFile(j.to.file, edited)
	}
	if err != nil {
		return fmt.Errorf("the edge has joined, but its configuration is unchanged; repeat the command: %w", err)
	}
	return nil
}

// load returns the existing configuration as it will be after the join.
func (j *joining) load(l configs.Loader) (*configs.Config, error) {
	text, err := l.Read()
	if err != nil {
		return nil, err
	}
	c, err := l.Parse(text)
	if c == nil {
		return nil, err
	}
	for name, u := range c.Sidecar.Upstreams {
		if u.Kind == configs.KindRocketMQ && len(u.Namesrv) == 0 && (u.URL == "" || err != nil) { // its own token is gone
			l.Set = append(l.Set, "sidecar.upstreams."+name+".token="+j.token.Text())
		}
	}
	if edited := withGateways(text, j.token); edited != nil && len(c.Sidecar.Upstreams) == 1 && !c.Has(configs.RoleNamesrv) {
		text, j.example = edited, true
	}
	return l.Parse(text)
}

// existingConfig returns the package's configuration, or that of an edge that has joined before.
func (j *joining) existingConfig(environ []string) (*configs.Config, error) {
	c, err := j.load(configs.Loader{File: j.to.file, Environ: environ, Outside: true})
	if err != nil {
		return nil, fmt.Errorf("%s exists already, and nothing was changed; it would not be valid after the join: %s", j.to.file, err.Error())
	}
	if !agent.IsEnrolled(c) {
		return nil, fmt.Errorf("%s exists already, and nothing was changed; choose another file with -c, or give the token to its upstream with the key token", j.to.file)
	}
	if data, err := filepath.Abs(c.Data); j.ownData && (err != nil || data != j.to.data) {
		return nil, fmt.Errorf("%s exists already and has the data directory %s; nothing was changed", j.to.file, c.Data)
	}
	return c, nil
}

func (j *joining) openMember(c *configs.Config) (*enroll.Member, error) {
	own := *c
	if own.Sidecar.EdgeID = cmp.Or(c.Sidecar.EdgeID, j.id); j.id != "" && j.id != own.Sidecar.EdgeID {
		return nil, usagef("--id is %s, but %s has the edge id %s", j.id, j.to.file, c.Sidecar.EdgeID)
	}
	return agent.OpenMember(&own, node.StoreDir(&own, configs.RoleSidecar), j.token, nil)
}

func (j *joining) join(ctx context.Context, member *enroll.Member, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	err := agent.Join(ctx, member, j.token)
	if enroll.IsListed(err) {
		err = fmt.Errorf("%w; this host keeps its key, so repeat this command after that", err)
	}
	j.edge = member.Edge()
	return errors.Join(err, adoptTree(dir))
}

// adoptTree gives a directory and its files to the owner of its parent, who is the service's user.
func adoptTree(dir string) error {
	owner, err := os.Stat(filepath.Dir(dir))
	if err != nil || !exists(dir) {
		return nil
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error { return errors.Join(err, chownLike(path, owner)) })
}
