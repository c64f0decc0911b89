package access

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// checkAccount returns why the other end of a connection from this host is not known to be an account that may use
// the control socket, or nil. It is too slow for each request.
func checkAccount(conn net.Conn) error {
	if _, relayed := conn.(interface{ Relayed() }); relayed {
		return errors.New("the account of a relayed client is unknown")
	}
	switch account, err := sockets.OwnerOf(conn); {
	case errors.Is(err, errors.ErrUnsupported):
		return nil
	case err != nil:
		return fmt.Errorf("the client's account is unknown (%w)", err)
	case account != 0 && account != uint32(os.Geteuid()):
		return fmt.Errorf("the client's account has the uid %d", account)
	}
	return nil
}

// accountAdvice explains an error of checkAccount.
func accountAdvice(err error) string {
	return fmt.Sprintf("without a login, only root and the server's own account (uid %d) may delete or change things, and %v. "+
		"Use one of these accounts, as with sudo, and connect directly to the server, or log in as a user", os.Geteuid(), err)
}

// MayChangeFrom returns why a client on this host that has not logged in may not delete or change things, or nil.
// With authentication it returns nil, because the rules of the client's user decide.
func (c *Control) MayChangeFrom(conn net.Conn) *protocol.Error {
	if now := c.now.Load(); now.Authentication || now.UnsignedRemoteOperators {
		return nil
	}
	if err := checkAccount(conn); err != nil {
		return protocol.Errorf(protocol.NoPermission, "%s", accountAdvice(err))
	}
	return nil
}

// fromOwnAccount reports whether a connection comes from this host, and from root or the process's own account.
func fromOwnAccount(conn *remoting.Conn) bool {
	g, ok := conn.Guard().(*guard)
	return ok && g.near.Load() && g.account() == nil
}
