package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
)

func newUser(s streams) *cobra.Command {
	cmd := group("user", "Manage the users of all masters",
		"  sluice user create shop --password-file shop.key --access-key admin --secret-key-file admin.key\n  sluice user list")
	cmd.AddCommand(newUserList(s), newUserCreate(s), newUserUpdate(s), newUserDelete(s))
	return cmd
}

var userArgument = firstArgument(cobra.ExactArgs(1), clusteradmin.CheckName)

func newUserList(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the users, and the servers that have each",
		Example: "  sluice user list\n  sluice user list --with-namesrv --json",
		Args:    cobra.NoArgs,
	}
	scope := addAccessScope(cmd, s)
	cmd.RunE = scope.runE(func(ctx context.Context, a *clusteradmin.Admin, _ []string) error {
		users, err := a.Users(ctx)
		return printResults(scope, users, err, renderUsers)
	})
	return cmd
}

func renderUsers(w io.Writer, users []clusteradmin.User) error {
	rows := [][]any{{"USER", "SUPER", "ENABLED", "SERVERS", "OLD PASSWORD"}}
	for _, u := range users {
		rows = append(rows, []any{u.Name, yesNo(u.Super), yesNo(u.Enabled), listCell(u.Servers), yesNo(u.OldPassword)})
	}
	return table(w, rows)
}

func newUserUpdate(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "update USER",
		Short: "Change a user's password, type or status",
		Long: `Change a user's password, type or status. To rotate a password, set the new one with --keep-old-password.
When all clients have it, set it again without that flag.`,
		Example: `  sluice user update shop --password-file new.key --keep-old-password
  sluice user update shop --enabled=false
  sluice user update ops --super=false`,
		Args: userArgument,
	}
	scope, ask := addAccessScope(cmd, s), addYesFlag(cmd, s)
	var settings clusteradmin.UserSettings
	file := cmd.Flags().String("password-file", "", "read a new password from `FILE`; - is a prompt or stdin")
	cmd.Flags().BoolVar(&settings.KeepOldPassword, "keep-old-password", false, "also accept the present password, until the next change")
	cmd.Flags().BoolVar(&settings.Super.Value, "super", false, "allow the user everything; --super=false ends that")
	cmd.Flags().BoolVar(&settings.Enabled.Value, "enabled", false, "accept the user's requests; --enabled=false rejects them")
	plain := addPlainPasswordFlag(cmd)
	cmd.MarkFlagsOneRequired("password-file", "super", "enabled")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if settings.KeepOldPassword && !cmd.Flags().Changed("password-file") {
			return usagef("--keep-old-password needs --password-file")
		}
		settings.Super.Present, settings.Enabled.Present = cmd.Flags().Changed("super"), cmd.Flags().Changed("enabled")
		scope.reach.guardsPassword = cmd.Flags().Changed("password-file") && !*plain
		return scope.run(func(ctx context.Context, a *clusteradmin.Admin) error {
			err := a.CheckUser(ctx, args[0])
			if err == nil && !settings.Enabled.Or(true) {
				err = ask.confirm(fmt.Sprintf("Disable user %s? Its clients will be rejected.", args[0]))
			}
			if err == nil && cmd.Flags().Changed("password-file") {
				settings.Password, err = readPassword(cmd, s, *file)
			}
			if err != nil {
				return err
			}
			changes, err := a.UpdateUser(ctx, args[0], settings)
			return scope.printChanges(changes, err, "updated", "not changed")
		})
	}
	return cmd
}

func newUserDelete(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete USER",
		Short:   "Delete a user with its rules",
		Example: "  sluice user delete shop",
		Args:    userArgument,
	}
	scope, ask := addAccessScope(cmd, s), addYesFlag(cmd, s)
	cmd.RunE = scope.runE(func(ctx context.Context, a *clusteradmin.Admin, args []string) error {
		if err := a.CheckUser(ctx, args[0]); err != nil {
			return err
		}
		if err := ask.confirm(fmt.Sprintf("Delete user %s and its rules?", args[0])); err != nil {
			return err
		}
		changes, err := a.DeleteUser(ctx, args[0])
		return scope.printChanges(changes, err, "deleted", "no such user")
	})
	return cmd
}
