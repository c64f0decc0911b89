package node

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/spool/segment"
)

// auth is the authentication state that the roles of a node share.
type auth struct {
	control *access.Control   // checks requests on all RocketMQ listeners
	signer  *signature.Signer // signs the node's own requests
	current access.Settings   // used by reloads only, which run one at a time
}

func (n *Node) openAuth(c *configs.Config) error {
	replicated, _, isReplicated := c.Replicated()
	role, dir := userTableDir(c)
	o := access.Options{Cluster: c.Broker.Cluster, Logger: n.log}
	if !isReplicated {
		fsys, err := n.userTableFS(c, role, dir)
		if err != nil {
			return roleError(c, role, err)
		}
		o.FS = fsys
	}
	initial, err := readCredentials(&c.Access)
	if err != nil {
		return err
	}
	o.Settings = initial
	var users *access.Control
	if isReplicated {
		users, err = n.replicatedUsers(c, replicated, o)
	} else {
		users, err = access.Open(dir, o)
	}
	if err != nil {
		return fmt.Errorf("access: %w", err)
	}
	n.auth = &auth{control: users, signer: users.Signer(), current: initial}
	return nil
}

// userTableFS returns the file system for the results of userTableDir. It opens the role's store, whose lock excludes other processes.
func (n *Node) userTableFS(c *configs.Config, role, dir string) (segment.FS, error) {
	if role != configs.RoleBroker && role != configs.RoleSidecar {
		return n.stateFS(dir)
	}
	store, err := n.store(c, role)
	if err != nil {
		return nil, err
	}
	return store.State().On(nil), nil
}

// userTableDir returns the role that has the user table of an unreplicated node, and its directory: the
// broker's, else the name server's, else the sidecar's, else the controller's.
func userTableDir(c *configs.Config) (role, dir string) {
	role = configs.RoleSidecar
	switch {
	case c.Has(configs.RoleBroker):
		role = configs.RoleBroker
	case c.Has(configs.RoleNamesrv):
		return configs.RoleNamesrv, filepath.Join(c.Data, "namesrv")
	case !c.Has(configs.RoleSidecar):
		// Not in the controller's own directory, which operators remove to replace a voter.
		return configs.RoleController, filepath.Join(c.Data, "controller-users")
	}
	return role, filepath.Join(StoreDir(c, role), "config")
}

// update applies an access section. On error nothing has changed.
func (a *auth) update(section *configs.Access) error {
	next, err := readCredentials(section)
	if err != nil || reflect.DeepEqual(next, a.current) {
		return err
	}
	if err := a.control.Configure(next); err != nil {
		return fmt.Errorf("access: %w", err)
	}
	a.current = next
	return nil
}

// upstreamSigner returns the signer of requests to a RocketMQ upstream, which withLogin has completed.
func (a *auth) upstreamSigner(c *configs.Config, u configs.Upstream) *signature.Signer {
	if u.User == "" && c.Has(configs.RoleNamesrv) && slices.Equal(u.Namesrv, []string{c.Namesrv.Listen}) {
		return a.signer // the upstream is this node
	}
	return signature.NewSigner(signature.Credentials{AccessKey: u.User, SecretKey: u.Password})
}

// withLogin returns an upstream with its login in User and Password, whichever keys and files give it.
func withLogin(u configs.Upstream) (configs.Upstream, error) {
	login := u.Login()
	password, err := readSecret(login.Password, login.PasswordFile)
	if err != nil {
		return u, fmt.Errorf("%s: %w", passwordFileKey(u), err)
	}
	u.User, u.Password = login.User, password
	return u, nil
}

// passwordFileKey returns the name under which an upstream has the file of its password.
func passwordFileKey(u configs.Upstream) string {
	if u.SecretKeyFile != "" {
		return "secret_key_file"
	}
	return "password_file"
}

// readCredentials reads the password files. The node signs as access.inner, or else as access.admin.
func readCredentials(a *configs.Access) (access.Settings, error) {
	s := access.Settings{
		Authentication: a.Authentication, Authorization: a.Authorization, UnsignedRemoteOperators: a.UnsignedRemoteOperators,
	}
	for _, login := range []struct {
		key string
		configs.Login
	}{{"admin", a.Admin}, {"inner", a.Inner}} {
		if login.User == "" {
			continue
		}
		password, err := readSecret(login.Password, login.PasswordFile)
		if err != nil {
			return access.Settings{}, fmt.Errorf("access.%s.password_file: %w", login.key, err)
		}
		s.Supers = append(s.Supers, access.Login{Name: login.User, Password: password})
	}
	return s, nil
}

// readSecret returns the secret in file, or value if no file is named.
func readSecret(value, file string) (string, error) {
	if file == "" {
		return value, nil
	}
	return configs.ReadSecret(file)
}
