package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/protocol"
)

func newUserCreate(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create USER",
		Short: "Create a user on the servers that lack it",
		Long: `Create a user on the servers that lack it. The password comes from --password-file, or else from a prompt
or stdin. With authorization on, a new user can do nothing until --consume, --send or "sluice acl grant" gives it a rule.
Both flags also allow sending traces. --consume also allows replying to requests, except with --server.

For an application on another host, --out generates the password, and writes it to a file with the core's addresses and
CA certificate. Commands take that file with -c. Repeat the command to update the file; the password stays.`,
		Example: `  sluice user create billing --consume orders --out billing.creds -c core.yaml
  sluice user create shop
  sluice user create ops --super --password-file ops.key --with-namesrv`,
		Args: userArgument,
	}
	scope := addAccessScope(cmd, s)
	file := cmd.Flags().String("password-file", "-", "read the password from `FILE`; - is a prompt or stdin")
	super := cmd.Flags().Bool("super", false, "allow the user everything")
	send := cmd.Flags().StringSlice("send", nil, "allow sending to these `TOPICS`; a name may end in *")
	consume := cmd.Flags().StringSlice("consume", nil, "allow consuming these `TOPICS`; a name may end in *")
	groups := cmd.Flags().StringSlice("group", nil, "allow these consumer `GROUPS`; default with --consume: the user's name")
	out := cmd.Flags().String("out", "", "write a credentials `FILE`; implies --with-namesrv")
	plain := addPlainPasswordFlag(cmd)
	cmd.MarkFlagsMutuallyExclusive("out", "server")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		user, settings := args[0], clusteradmin.UserSettings{Super: protocol.Some(*super)}
		if settings.Grants, err = grantsOf(user, *send, *consume, *groups); err != nil {
			return err
		}
		if *out == "" || cmd.Flags().Changed("password-file") {
			if settings.Password, err = readPassword(cmd, s, *file); err != nil {
				return err
			}
		}
		scope.reach.guardsPassword = !*plain
		scope.selection.NameServers = scope.selection.NameServers || *out != ""
		return scope.run(func(ctx context.Context, a *clusteradmin.Admin) error {
			if len(*send)+len(*consume) > 0 {
				settings.Grants = append(settings.Grants, a.ImpliedGrant(user, len(*consume) > 0))
			}
			if *out != "" {
				return createWithCredentials(ctx, scope, a, *out, user, settings)
			}
			changes, err := a.CreateUser(ctx, user, settings)
			return scope.printChanges(changes, err, "created", "already exists; not changed")
		})
	}
	return cmd
}

// grantsOf returns the rules that --send, --consume and --group ask for.
func grantsOf(user string, send, consume, groups []string) (grants []clusteradmin.Grant, err error) {
	if len(consume) > 0 && len(groups) == 0 {
		groups = []string{user}
	}
	add := func(kind, action string, names []string) {
		for _, name := range names {
			resources, invalid := parseResources([]string{kind + name})
			grants, err = append(grants, clusteradmin.Grant{User: user, Resources: resources, Actions: []string{action}}), errors.Join(err, invalid)
		}
	}
	add("Topic:", "Pub", send)
	add("Topic:", "Sub", consume)
	add("Group:", "Sub", groups)
	return grants, err
}
