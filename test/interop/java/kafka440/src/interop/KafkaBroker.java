package interop;

import java.util.stream.Stream;

/** Formats a log directory, unless that has been done, and runs Kafka in the same JVM. Arguments: PROPERTIES_FILE [FORMAT_OPTION]... */
public final class KafkaBroker {
  public static void main(String[] args) throws Exception {
    Stream<String> format = Stream.of("format", "--ignore-formatted", "--cluster-id", "c2x1aWNlLWludGVyb3AtMQ", "--config");
    if (kafka.tools.StorageTool.execute(Stream.concat(format, Stream.of(args)).toArray(String[]::new), System.out) != 0) {
      System.exit(1);
    }
    kafka.Kafka.main(new String[] {args[0]});
  }
}
