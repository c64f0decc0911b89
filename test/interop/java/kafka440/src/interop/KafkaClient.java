package interop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's own clients, for the servers in the argument. Each line of standard input is a command, whose output ends with the line
 * "done". A failure ends the program. The Go package test/harness/kafka describes the commands.
 */
public final class KafkaClient {
  private static final Duration PATIENCE = Duration.ofMinutes(3);

  private final String servers;
  private final Admin admin;
  private final List<ConsumerRecord<byte[], byte[]>> loaded = new ArrayList<>();

  private KafkaClient(String servers) {
    this.servers = servers;
    admin = Admin.create(Map.of("bootstrap.servers", servers, "default.api.timeout.ms", (int) PATIENCE.toMillis()));
  }

  public static void main(String[] args) {
    try {
      KafkaClient client = new KafkaClient(args[0]);
      BufferedReader in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
      for (String line; (line = in.readLine()) != null; ) {
        System.out.println(client.execute(line.split(" ")) + "done");
      }
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  private CharSequence execute(String[] words) throws Exception {
    StringBuilder out = new StringBuilder();
    switch (words[0]) {
      case "topic" -> createTopic(words[1], Integer.parseInt(words[2]), settings(words, 3));
      case "delete" -> {
        admin.deleteTopics(List.of(words[1])).all().get();
        for (long deadline = deadline(); admin.listTopics().names().get().contains(words[1]); ) {
          pause(deadline, "the deletion");
        }
      }
      case "leader" -> out.append(leader(words[1], Integer.parseInt(words[2]))).append('\n');
      case "user" -> {
        for (ScramMechanism m : List.of(ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512)) {
          admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(words[1], new ScramCredentialInfo(m, 4096), words[2]))).all().get();
        }
      }
      case "allow" -> allow(words[1], words[2], words[3], words[4]);
      case "read" -> read(words[1], r -> format(r, out));
      case "await" -> await(words[1], Long.parseLong(words[2]));
      case "load" -> {
        loaded.clear();
        read(words[1], loaded::add);
        out.append(loaded.size()).append('\n');
      }
      case "produce" -> produce(words[1], Integer.parseInt(words[2]), settings(words, 3));
      default -> throw new IllegalArgumentException("unknown command " + words[0]);
    }
    return out;
  }

  private static Map<String, String> settings(String[] words, int from) {
    Map<String, String> settings = new HashMap<>();
    Arrays.stream(words).skip(from).map(word -> word.split("=", 2)).forEach(pair -> settings.put(pair[0], pair[1]));
    return settings;
  }

  private void createTopic(String name, int partitions, Map<String, String> settings) throws Exception {
    try {
      admin.createTopics(List.of(new NewTopic(name, Optional.of(partitions), Optional.empty()).configs(settings))).all().get();
    } catch (ExecutionException e) {
      if (!(e.getCause() instanceof TopicExistsException)) throw e;
    }
    try (KafkaConsumer<byte[], byte[]> consumer = consumer(name, "read_uncommitted")) {
      consumer.endOffsets(consumer.assignment()); // waits for the leaders
    }
  }

  private int leader(String topic, int partition) throws Exception {
    for (long deadline = deadline(); ; pause(deadline, "the replicas of " + topic)) {
      var partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
      if (partitions.stream().allMatch(p -> p.isr().size() == p.replicas().size())) return partitions.get(partition).leader().id();
    }
  }

  private void allow(String principal, String operation, String type, String name) throws Exception {
    PatternType pattern = name.endsWith("*") ? PatternType.PREFIXED : PatternType.LITERAL;
    AclBinding rule = new AclBinding(new ResourcePattern(ResourceType.fromString(type), name.replace("*", ""), pattern),
        new AccessControlEntry("User:" + principal, "*", AclOperation.fromString(operation), AclPermissionType.ALLOW));
    admin.createAcls(List.of(rule)).all().get();
    for (long deadline = deadline(); admin.describeAcls(rule.toFilter()).values().get().isEmpty(); ) {
      pause(deadline, "the rule");
    }
  }

  /** Returns a consumer at the start of all partitions of a topic. */
  private KafkaConsumer<byte[], byte[]> consumer(String topic, String isolation) throws Exception {
    KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", servers, "isolation.level", isolation,
        "auto.offset.reset", "earliest", "allow.auto.create.topics", false, "fetch.max.wait.ms", 20, "max.poll.records", 10_000,
        "default.api.timeout.ms", (int) PATIENCE.toMillis()), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    for (long deadline = deadline(); consumer.partitionsFor(topic).isEmpty(); ) {
      pause(deadline, "the topic " + topic);
    }
    consumer.assign(consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList());
    return consumer;
  }

  private void read(String topic, Consumer<ConsumerRecord<byte[], byte[]>> each) throws Exception {
    Map<TopicPartition, Long> ends;
    try (KafkaConsumer<byte[], byte[]> consumer = consumer(topic, "read_uncommitted")) {
      ends = consumer.endOffsets(consumer.assignment());
    }
    try (KafkaConsumer<byte[], byte[]> consumer = consumer(topic, "read_committed")) {
      for (long deadline = deadline(); ends.entrySet().stream().anyMatch(end -> consumer.position(end.getKey()) < end.getValue()); ) {
        check(deadline, "the transactions in " + topic + " to end");
        consumer.poll(Duration.ofMillis(20)).forEach(each);
      }
    }
  }

  private void await(String topic, long count) throws Exception {
    try (KafkaConsumer<byte[], byte[]> consumer = consumer(topic, "read_committed")) {
      for (long deadline = deadline(); count > 0; count -= consumer.poll(Duration.ofMillis(20)).count()) {
        check(deadline, count + " more records in " + topic);
      }
    }
  }

  private void produce(String topic, int count, Map<String, String> settings) throws Exception {
    Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", servers, "acks", "all"));
    config.putAll(settings);
    AtomicReference<Exception> failure = new AtomicReference<>();
    try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
      for (ConsumerRecord<byte[], byte[]> r : loaded.subList(0, count)) {
        producer.send(new ProducerRecord<>(topic, null, r.timestamp(), r.key(), r.value(), Arrays.asList(r.headers().toArray())),
            (stored, e) -> failure.compareAndSet(null, e));
      }
    }
    if (failure.get() != null) throw failure.get();
  }

  /** Appends a line: partition, timestamp, key, value, and each header's name and value. Bytes are in hex, and null is "-". */
  private static void format(ConsumerRecord<byte[], byte[]> r, StringBuilder out) {
    out.append(r.partition()).append(' ').append(r.timestamp()).append(hex(r.key())).append(hex(r.value()));
    for (Header h : r.headers()) {
      out.append(hex(h.key().getBytes(UTF_8))).append(hex(h.value()));
    }
    out.append('\n');
  }

  private static String hex(byte[] bytes) {
    return bytes == null ? " -" : " " + HexFormat.of().formatHex(bytes);
  }

  private static long deadline() {
    return System.nanoTime() + PATIENCE.toNanos();
  }

  private static void check(long deadline, String what) {
    if (System.nanoTime() - deadline > 0) throw new IllegalStateException("timed out waiting for " + what);
  }

  private static void pause(long deadline, String what) throws InterruptedException {
    check(deadline, what);
    Thread.sleep(20);
  }
}
