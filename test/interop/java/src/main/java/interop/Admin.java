package interop;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;

/**
 * Runs the commands of Apache's mqadmin, one a line of standard input, in one process. Before each stands "$ " and the
 * command, after the last "$". A line that begins with # is only printed. The tools are found when it runs:
 * clients are built without them.
 */
final class Admin {
    private Admin() { }

    static int run() throws Exception {
        Method main = Class.forName("org.apache.rocketmq.tools.command.MQAdminStartup")
            .getMethod("main0", String[].class, Class.forName("org.apache.rocketmq.remoting.RPCHook"));
        System.setErr(System.out);
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            System.out.println("$ " + line);
            if (!line.startsWith("#")) {
                main.invoke(null, line.trim().split(" +"), null);
            }
            System.out.println();
        }
        System.out.println("$");
        return 0;
    }
}
