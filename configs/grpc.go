package configs

// DefaultGRPCListen is where `sluice run` serves gRPC clients if it has no configuration file.
const DefaultGRPCListen = "127.0.0.1:8081"

// GRPC is the listener for RocketMQ 5's gRPC clients.
type GRPC struct {
	// Listen address, by convention with port 8081. Empty disables the listener. Without a configuration file, `sluice run`
	// uses 127.0.0.1:8081 if that is free. The `tls` and users of the role's RocketMQ listener apply.
	Listen string `koanf:"listen"`
	// Serve other hosts although the listener has no login. See docs/secure.md#other-hosts.
	Anonymous bool `koanf:"anonymous" reload:"live"`
}

// GRPCRole returns the role that gRPC clients reach, or "" if the process has none for them. A sidecar comes before
// a broker, unless it only has its default upstream, which is that broker.
func (c *Config) GRPCRole() string {
	input := &c.Sidecar.Doors.RocketMQ
	upstreams, _ := c.firstBelow("sidecar.upstreams")
	switch {
	case c.Has(RoleSidecar) && (!c.Has(RoleBroker) || upstreams.Source != FromDefault):
		if input.Listen == "" && input.Unix.Path == "" {
			return ""
		}
		return RoleSidecar
	case c.Has(RoleBroker):
		return RoleBroker
	}
	return ""
}

// grpcSection returns the section of the RocketMQ listener whose tls and users apply to gRPC clients.
func (c *Config) grpcSection() string {
	if c.GRPCRole() == RoleSidecar {
		return inputsKey + ".rocketmq"
	}
	return RoleBroker
}

func (k *checker) grpc() {
	if k.c.GRPC.Listen == "" {
		return
	}
	k.listen("grpc.listen", k.c.GRPC.Listen)
	switch {
	case k.c.GRPCRole() != "":
	case k.c.Has(RoleSidecar):
		k.failf("grpc.listen", "gRPC clients use the sidecar's RocketMQ input, which is disabled; set sidecar.inputs.rocketmq.listen or unix.path")
	case !k.c.Cluster.Declared(): // a witness shares the members' file
		k.failf("grpc.listen", "needs the role broker or sidecar")
	}
}
