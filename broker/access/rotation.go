package access

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/protocol/signature"
)

// serverGrace is how long servers can sign with a password after it has left this host's configuration.
const serverGrace = 24 * time.Hour

// A serverPassword is a configured password that has been replaced. Other hosts sign with it until their
// configurations change too, so it stays valid, but only for the requests that servers send to each other.
type serverPassword struct {
	Password string `json:"password"`
	Until    int64  `json:"until,omitempty"` // ms since 1970; 0 while this host's configuration still has it
}

func (p serverPassword) validAt(now time.Time) bool {
	return p.Password != "" && (p.Until == 0 || now.UnixMilli() < p.Until)
}

// amongServers reports whether brokers or gateways send a kind of request on their own behalf.
func amongServers(code protocol.RequestCode) bool {
	return needsOf(code).Asker == rights.Servers || code == protocol.GetBrokerClusterInfo || code == protocol.EnrollEdge ||
		code == protocol.ExchangeEnrollments
}

// setPassword applies the password of a request. With keepOld the present one stays valid. Otherwise no
// other one does, except for servers the one in the configuration.
func (u *user) setPassword(password string, keepOld bool) error {
	switch {
	case checkText(password) != nil:
		return errors.New("the password is too long or has a character that is not allowed")
	case !keepOld:
		if u.oldPassword = ""; u.forServers.Until != 0 {
			u.forServers = serverPassword{}
		}
	case password == u.password:
	case u.oldPassword != "" && password != u.oldPassword:
		return errors.New("the user already has two passwords; first end that rotation by setting one of them alone")
	default:
		u.oldPassword = u.password
	}
	if password != u.password && sumOf(u.password) == u.configured {
		u.forServers = serverPassword{Password: u.password}
	}
	u.password = password
	return nil
}

// configure applies the password of the configuration, if that has changed. It reports whether u has changed.
func (u *user) configure(password string, now time.Time) (changed bool, err error) {
	if u.configured == sumOf(password) {
		if password == u.password || password == u.forServers.Password {
			return false, nil
		}
		u.forServers = serverPassword{Password: password} // an older release has saved the table
		return true, nil
	}
	former := u.forServers.Password
	if sumOf(u.password) == u.configured {
		former = u.password
	}
	if password != u.password { // else a tool has set it, and may have begun a rotation
		if err := u.setPassword(password, false); err != nil {
			return false, err
		}
	}
	if u.forServers = (serverPassword{}); former != "" && former != password {
		u.forServers = serverPassword{former, now.Add(serverGrace).UnixMilli()}
	}
	u.configured, u.super, u.disabled = sumOf(password), true, false
	return true, nil
}

// hasPassword reports whether a client may use a password. Its duration does not depend on how close that is.
func (u *user) hasPassword(password string) bool {
	given := sha256.Sum256([]byte(password))
	is := func(own string) bool {
		sum := sha256.Sum256([]byte(own))
		return subtle.ConstantTimeCompare(given[:], sum[:]) == 1 && own != ""
	}
	return is(u.password) || is(u.oldPassword)
}

// The places of a user's passwords in a verifier.
const (
	currentKey = iota
	oldKey
	serverKey
	keys
)

// A verifier checks signatures against the passwords of one user.
type verifier struct {
	passwords [keys]string
	hashers   [keys]*signature.Hasher // made when they are first needed
	last      int                     // the one that has matched last is tried first
}

// newVerifier takes the password of nobody for those that u lacks, so that every failure takes the same time.
func newVerifier(u, nobody *user) verifier {
	return verifier{passwords: [keys]string{
		cmp.Or(u.password, nobody.password), cmp.Or(u.oldPassword, nobody.password), cmp.Or(u.forServers.Password, nobody.password),
	}}
}

// match returns the password with which req is signed. The one for servers counts only if forServers returns true.
func (v *verifier) match(req *protocol.Command, forServers func() bool) (password string, ok bool) {
	for i := range keys {
		key := (v.last + i) % keys
		if v.hashers[key] == nil {
			v.hashers[key] = signature.NewHasher(v.passwords[key])
		}
		if v.hashers[key].Matches(req) && (key != serverKey || forServers()) {
			v.last = key
			return v.passwords[key], true
		}
	}
	return "", false
}

// Signer returns the signer of the server's own requests. It signs as the last of Settings.Supers, and while that
// user's password is being changed, with both passwords.
func (c *Control) Signer() *signature.Signer { return &c.signer }

// updateSigner gives the signer the passwords of a state.
func (c *Control) updateSigner(now *state) {
	if len(now.Supers) == 0 {
		c.signer.Set(signature.Credentials{})
		return
	}
	login, second := now.Supers[len(now.Supers)-1], ""
	switch u := now.users.Get(login.Name); {
	case u == nil:
	case u.password != login.Password:
		second = u.password
	case u.forServers.validAt(c.o.Now()):
		second = u.forServers.Password
	}
	c.signer.SetBoth(signature.Credentials{AccessKey: login.Name, SecretKey: login.Password}, second)
}
