package node

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// setAll makes the texts, numbers and lists of a struct differ from their zero values.
func setAll(section reflect.Value) {
	for _, v := range section.Fields() {
		switch v.Kind() {
		case reflect.Struct:
			setAll(v)
		case reflect.String:
			v.SetString("set")
		case reflect.Int64:
			v.SetInt(1)
		default:
			fixture.Fill(v)
		}
	}
}

// A row that omitted users or a certificate would leave its input open to everyone.
func TestEveryInputHasACompleteRow(t *testing.T) {
	var d configs.Doors
	sections := reflect.ValueOf(&d).Elem()
	setAll(sections)
	rows := inputsOf(&d)
	for section, keys := range sections.Fields() {
		name := section.Tag.Get("koanf")
		i := slices.IndexFunc(rows, func(in input) bool { return in.name == name })
		if i < 0 {
			t.Fatalf("inputsOf has no row for %s", name)
		}
		for key := range keys.Fields() {
			for column, got := range reflect.ValueOf(rows[i]).Fields() {
				if column.Type == key.Type && got.IsZero() {
					t.Errorf("the row of %s omits %s", name, key.Name)
				}
			}
		}
	}
}

func TestCheckLoadsTheCertificateOfADisabledInput(t *testing.T) {
	dir := t.TempDir()
	missing := filepath.Join(dir, "missing.pem")
	c, err := configs.Loader{Set: []string{
		"roles=sidecar", "data=" + dir, "sidecar.inputs.rocketmq.listen=127.0.0.1:0",
		fmt.Sprintf("sidecar.inputs.http={listen: '', tls: {cert: %q, key: %[1]q}}", missing),
	}}.Load()
	fixture.Must(t, err)
	if problems := Check(c, false); len(problems) != 1 || problems[0].Key != "sidecar.doors.http.tls" {
		t.Errorf("a start would fail on the certificate, but the problems are %v", problems)
	}
}

func TestBindErrorNamesItsKey(t *testing.T) {
	c, err := configs.Loader{Set: []string{"sidecar.inputs.syslog={tcp: '127.0.0.1:514', udp: '127.0.0.1:514', unix: /run/log}"}}.Load()
	fixture.Must(t, err)
	port := netip.MustParseAddrPort("127.0.0.1:514")
	for key, addr := range map[string]net.Addr{
		"tcp": net.TCPAddrFromAddrPort(port), "udp": net.UDPAddrFromAddrPort(port), "unix": &net.UnixAddr{Net: "unixgram", Name: "/run/log"},
	} {
		err := roleError(c, configs.RoleSidecar, &net.OpError{Op: "listen", Net: addr.Network(), Addr: addr, Err: os.ErrPermission})
		if !strings.HasPrefix(err.Error(), "sidecar.inputs.syslog."+key+": ") {
			t.Errorf("want the key %s, have: %v", key, err)
		}
	}
}
