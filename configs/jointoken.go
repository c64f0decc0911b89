package configs

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
)

// exampleNamesrv is the upstream of the defaults, the package and the image.
const exampleNamesrv = "127.0.0.1:9876"

// isJoinToken reports whether a key is the token of a RocketMQ upstream.
func (b *layers) isJoinToken(key string) bool {
	upstream, found := strings.CutSuffix(key, ".token")
	return found && below(key, upstreamsKey) && b.merged().String(upstream+".kind") == KindRocketMQ
}

// completeEnrollment gives a RocketMQ upstream without a url the addresses of its token and of the edge's identity.
// An edge that has joined ignores a token that is missing or damaged. e is the expansion of the token's key.
func (c *Config) completeEnrollment(key string, u *Upstream, e expansion, outside bool) {
	saved, joined := c.savedAddresses()
	token, err := enroll.ParseToken(u.Token)
	if err == nil {
		_, err = gateway.ParseURLs(gateway.EnrolledURLs(token.Addresses))
	}
	replicated, _, _ := c.Replicated()
	inPair := replicated == RoleSidecar || c.Cluster.Witness != "" && !c.Has(RoleSidecar)
	given, addresses := u.Token != "" || e.err != nil, saved
	switch err = cmp.Or(e.err, err); {
	case err == nil:
		addresses = slices.Concat(token.Addresses, slices.DeleteFunc(saved, func(a string) bool { return enroll.HasAddress(token.Addresses, a) }))
	case !given && len(saved) > 0 && c.isExample(u): // a variable has replaced namesrv, and is now unset
		u.Namesrv = nil
	case !given && len(u.Namesrv) > 0:
		return
	case !joined && inPair && (!given || e.err != nil): // its peer may have the identity
		u.Token, addresses = "", []string{enroll.UnknownAddress}
	case !given, len(saved) > 0, joined && u.URL != "":
		u.Token = ""
	case outside && e.err != nil && e.secretReference:
		c.notes = append(c.notes, c.ProblemAt(key, "not checked: "+err.Error()).String())
		c.unread = append(c.unread, key)
	case joined:
		c.tokenErrors[key] = fmt.Errorf("%w; this edge has joined with an earlier release, so give it url: sluice://HOST:PORT", err)
	default:
		c.tokenErrors[key] = fmt.Errorf("%w; %s", err, enroll.MountAdvice(c.Data))
	}
	if u.URL == "" && len(addresses) > 0 {
		u.URL = gateway.EnrolledURLs(addresses)
	}
}

func (c *Config) savedAddresses() (addresses []string, joined bool) {
	return enroll.SavedAddresses(filepath.Join(c.Data, enroll.DirName), cmp.Or(c.Sidecar.Store.Dir, filepath.Join(c.Data, RoleSidecar)))
}

// isExample reports whether u is the only RocketMQ upstream, and still has the settings that Sluice comes with.
func (c *Config) isExample(u *Upstream) bool {
	for name, other := range c.Sidecar.Upstreams {
		if other.Kind == KindRocketMQ && name != "core" {
			return false
		}
	}
	return slices.Equal(u.Namesrv, []string{exampleNamesrv}) && u.URL+u.Login().User == "" && u.TLS == ClientTLS{}
}

// omitEnrollment removes join tokens and the URLs derived from them. A pair has one identity,
// whichever tokens its hosts still have.
func (c *Config) omitEnrollment(values map[string]string) {
	for name, u := range c.Sidecar.Upstreams {
		if key := "sidecar.upstreams." + name; gateway.IsEnrolled(u.URL) {
			delete(values, key+".token")
			if c.Origin(key+".url").Source == FromDefault {
				delete(values, key+".url")
			}
		}
	}
}
