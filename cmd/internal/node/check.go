package node

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/certs"
	"github.com/sluicemq/sluice/cmd/internal/resources"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/spool/segment/overlay"
	"github.com/sluicemq/sluice/upstream/jetstream"
)

// Check returns all that would keep a valid configuration from working on this host, as this user and in this directory.
// It reads files with the functions that Open uses, opens no store, accepts no connection and changes nothing.
// running says that the node runs already, so that its ports are taken.
func Check(c *configs.Config, running bool) []configs.Problem {
	log := slog.New(slog.DiscardHandler)
	k := &checker{c: c, log: log, certs: certs.NewCache(log, func() {})}
	k.memory(os.LookupEnv, resources.ReadCgroupLimit(os.DirFS("/")))
	k.directories()
	k.add("data", checkDataID(c))
	k.secrets()
	for _, l := range configuredListeners(c) {
		k.listener(l, running)
	}
	if c.Has(configs.RoleSidecar) {
		k.sidecar()
	}
	k.upstreams(c.Forwarding())
	return k.problems
}

// A checker collects the results of Check.
type checker struct {
	c        *configs.Config
	log      *slog.Logger
	certs    *certs.Cache
	problems []configs.Problem
}

// add records an error of a key once. err may be nil.
func (k *checker) add(key string, err error) {
	if err == nil {
		return
	}
	if p := k.c.ProblemAt(key, err.Error()); !slices.Contains(k.problems, p) {
		k.problems = append(k.problems, p)
	}
}

func (k *checker) listener(l listen.Listener, running bool) {
	if key := l.Section + ".tls"; l.TLS {
		_, err := k.certs.ServerConfig(*listen.Value[configs.TLS](k.c, key))
		k.add(key, err)
	}
	k.add(l.Key(), probe(l, running))
	if key := l.Section + ".advertise"; l.Advertises {
		k.add(key, checkAdvertised(*listen.Value[string](k.c, key)))
	}
}

func (k *checker) memory(lookupEnv func(string) (string, bool), cgroup resources.CgroupLimit) {
	k.add("roles", resources.CheckMemory(workload(k.c), lookupEnv, cgroup))
}

func (k *checker) secrets() {
	c, before := k.c, len(k.problems)
	_, _, replicated := c.Replicated()
	for _, l := range []struct {
		key string
		configs.Login
	}{{"access.admin", c.Access.Admin}, {"access.inner", c.Access.Inner}} {
		_, err := readSecret(l.Password, l.PasswordFile)
		k.add(l.key+".password_file", err)
	}
	if len(k.problems) == before && !replicated { // a replica can get its users from its master
		k.add("access", k.users())
	}
	if c.UsesAuthority() {
		_, err := certs.LoadAuthority(c.Gateway.Authority)
		k.add("gateway.authority", err)
	}
	if replicated || c.Has(configs.RoleController) {
		_, err := readPeerSecrets(c)
		k.add("access.peer_secret_file", errors.Unwrap(err))
	}
}

// users applies the access section to a copy of the stored users in memory.
func (k *checker) users() error {
	settings, err := readCredentials(&k.c.Access)
	if _, dir := userTableDir(k.c); err == nil && checkDirectory(dir) == nil { // otherwise the directory is reported
		_, err = access.Open(dir, access.Options{Settings: settings, FS: overlay.New(), Logger: k.log})
	}
	return err
}

// identity opens a copy of an enrolled edge's identity in memory.
func (k *checker) identity() error {
	if err := checkDirectory(filepath.Join(k.c.Data, enroll.DirName)); err != nil {
		return err
	}
	return agent.NewIdentity(StoreDir(k.c, configs.RoleSidecar), k.log).Check(k.c)
}

func (k *checker) sidecar() {
	if agent.IsEnrolled(k.c) {
		k.add("data", k.identity())
	}
	for _, in := range inputsOf(&k.c.Sidecar.Doors) { // a start also loads the certificate of an input without a port
		_, err := k.certs.ServerConfig(in.tls)
		k.add(in.section()+".tls", err)
	}
	_, err := ingestSettings(k.c, newHostRules(k.c))
	k.add("sidecar.inputs", err)
}

func (k *checker) upstreams(f configs.Forwarding) {
	for _, name := range slices.Sorted(maps.Keys(f.Upstreams)) {
		u, key := f.Upstreams[name], f.UpstreamKey(name)
		authority, own := u.TLS, u.TLS
		authority.Cert, own.CA = "", ""
		_, err := k.certs.ClientConfig(authority)
		k.add(key+".tls.ca", err)
		_, err = k.certs.ClientConfig(own)
		k.add(key+".tls.cert", err)
		_, err = readSecret("", u.Login().PasswordFile)
		k.add(key+"."+passwordFileKey(u), err)
		if u.Credentials != "" { // run starts without them, but cannot connect
			k.add(key+".credentials", jetstream.CheckCredentials(u.Credentials))
		}
	}
}

func (k *checker) directories() {
	c, users := k.c, map[string]string{}
	for _, role := range c.Roles {
		key, dir := "data", filepath.Join(c.Data, role)
		if role == configs.RoleBroker || role == configs.RoleSidecar {
			if store := StoreDir(c, role); store != dir {
				key, dir = role+".store.dir", store
			}
		}
		k.add(key, checkDirectory(dir))
		dir, _ = filepath.Abs(dir) // it fails only without a working directory, which checkDirectory reports
		if other, taken := users[dir]; taken {
			k.add(key, fmt.Errorf("the %s and the %s cannot share the directory %s", other, role, dir))
		}
		users[dir] = role
	}
}
