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
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/enroll"
	"github.com/sluicemq/sluice/internal/gateway"
	"github.com/sluicemq/sluice/protocol/cargo"
)

const joinTimeout = 30 * time.Second

func newJoin(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join TOKEN",
		Short: "Make this host an edge of a core",
		Long: `Make a key, get a certificate with a token of 'sluice edge token', and write the configuration of a sidecar that
forwards to the core. With - as the token, it is read from standard input. HTTPS_PROXY applies.

No file is overwritten. An edge joins again with the same -c, if its status says join-needed or the token is for its id.
It keeps its configuration and its messages, and needs a restart.`,
		Example: "  sluice join sluice1-eyJh... -c /etc/sluice/edge.yaml\n  sluice join - --id plant-7 < token.txt",
		Args:    cobra.ExactArgs(1),
	}
	target, asJSON := addSetupFlags(cmd, s), addJSONFlag(cmd)
	id := cmd.Flags().String("id", "", "the edge's `ID`; default: the token's, or the host name with a random suffix")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		token, err := readToken(cmd, args[0])
		if err != nil {
			return err
		}
		if err := cargo.CheckEdge(*id); err != nil && cmd.Flags().Changed("id") {
			return usagef("--id: %v", err)
		}
		to, err := target()
		if err != nil {
			return err
		}
		j := joining{to: to, token: token, id: *id, ownData: cmd.Flags().Changed("data")}
		edge, next, err := j.run(cmd.Context(), s.environ)
		if err != nil {
			return err
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), map[string]string{"edge": edge, "config": to.file})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "joined as edge %s\n%s\n", edge, next)
		return err
	}
	return cmd
}

func readToken(cmd *cobra.Command, text string) (*enroll.Token, error) {
	if text == "-" {
		input, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), 64<<10))
		if err != nil {
			return nil, err
		}
		text = string(input)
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
}

// run returns the edge's id, and what the user does next.
func (j *joining) run(ctx context.Context, environ []string) (edge, next string, err error) {
	c, configured := &configs.Config{Data: j.to.data}, exists(j.to.file)
	if configured {
		if c, err = j.existingConfig(environ); err != nil {
			return "", "", err
		}
	}
	member, err := j.openMember(c)
	if err != nil {
		return "", "", err
	}
	edge, dir := member.Edge(), filepath.Join(c.Data, enroll.DirName)
	if onlyFileMissing := !configured && member.Refusal() == nil && member.JoinedWith(j.token); !member.Needs(j.token) && !onlyFileMissing {
		return "", "", fmt.Errorf("this host has joined as edge %s already, and nothing was changed; use a new token with --id %[1]s, or stop the sidecar and remove %s", edge, dir)
	}
	if configured {
		return edge, "Restart the sidecar.", j.join(ctx, member, dir)
	}
	// The file comes first, so that no token is used up for one that cannot be written.
	if err := j.to.create(newFile{j.to.file, j.edgeConfig()}); err != nil {
		return "", "", err
	}
	if err := j.join(ctx, member, dir); err != nil {
		return "", "", errors.Join(err, os.Remove(j.to.file))
	}
	return edge, fmt.Sprintf("wrote %s\nStart the sidecar: %s", j.to.file, j.to.start()), nil
}

func (j *joining) edgeConfig() []byte {
	return fmt.Appendf(nil, `# An edge that has joined a core. Its key is in the data directory. See docs/fleet.md.
roles: [sidecar]
data: %s

sidecar:
  upstreams:
    core:
      kind: rocketmq
      url: %s
  # For commands from the core:
  # downlinks:
  #   commands: {upstream: core, from: commands, tags: "all || {edge}"}
`, yamlText(j.to.data), yamlText(gateway.EnrolledURLs(j.token.Addresses)))
}

// existingConfig returns the configuration of an edge that has joined before.
func (j *joining) existingConfig(environ []string) (*configs.Config, error) {
	c, err := configs.Loader{File: j.to.file, Environ: environ, Outside: true}.Load()
	if err != nil || !node.IsEnrolled(c) {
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
	return node.OpenMember(&own, j.token, nil)
}

func (j *joining) join(ctx context.Context, member *enroll.Member, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	return errors.Join(node.Join(ctx, member, j.token), adoptTree(dir))
}

// adoptTree gives a directory and its files to the owner of its parent, who is the service's user.
func adoptTree(dir string) error {
	owner, err := os.Stat(filepath.Dir(dir))
	if err != nil || !exists(dir) {
		return nil
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error { return errors.Join(err, chownLike(path, owner)) })
}
