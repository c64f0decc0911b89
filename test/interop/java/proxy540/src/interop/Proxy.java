package interop;

import org.apache.commons.lang3.reflect.FieldUtils;
import org.apache.rocketmq.proxy.config.ConfigurationManager;
import org.apache.rocketmq.proxy.processor.DefaultMessagingProcessor;
import org.apache.rocketmq.proxy.processor.MessagingProcessor;
import org.apache.rocketmq.proxy.remoting.RemotingProtocolServer;
import org.apache.rocketmq.proxy.service.cert.TlsCertificateManager;
import org.apache.rocketmq.remoting.netty.NettyServerConfig;

/**
 * Runs the remoting port of Apache's proxy in cluster mode, configured by conf/rmq-proxy.json.
 * ProxyStartup has no setting for the bind address, so it cannot be limited to loopback.
 */
public final class Proxy {
    public static void main(String[] args) throws Exception {
        ConfigurationManager.initEnv();
        ConfigurationManager.intConfig();
        MessagingProcessor processor = DefaultMessagingProcessor.createForClusterMode();
        RemotingProtocolServer server = new RemotingProtocolServer(processor, new TlsCertificateManager());
        Object netty = FieldUtils.readField(server, "defaultRemotingServer", true);
        ((NettyServerConfig) FieldUtils.readField(netty, "nettyServerConfig", true)).setBindAddress("127.0.0.1");
        processor.start();
        server.start();
        System.out.println("proxy boot success");
    }
}
