package interop;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.Closeable;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientConfigurationBuilder;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.SendReceipt;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;
import org.apache.rocketmq.client.java.message.MessageViewImpl;

/** Runs the commands of grpcdriver_test.go with Apache's gRPC client, each in its own thread. */
public final class GrpcDriver {
    static final class Command {
        int id, client, callback, timeout, seconds, max;
        String op, endpoint, user, password, topic, group, filter, handle, result;
        boolean sql;
        Fields message;
    }

    static final class Output {
        int id, client, callback;
        String error, messageId, handle;
        List<Fields> messages = new ArrayList<>();
    }

    static final class Fields {
        String id, topic, body, tag, messageGroup;
        List<String> keys = new ArrayList<>();
        Map<String, String> properties = Collections.emptyMap();
        Long deliverAt;
        Integer priority;
        int attempt;
        boolean corrupted;
    }

    private static final Gson GSON = new Gson();
    private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    private static final Map<Integer, Closeable> clients = new ConcurrentHashMap<>();
    private static final Map<String, Transaction> transactions = new ConcurrentHashMap<>();
    private static final Map<String, MessageView> received = new ConcurrentHashMap<>();
    private static final Map<Integer, CompletableFuture<String>> callbacks = new ConcurrentHashMap<>();
    private static final AtomicInteger lastCallback = new AtomicInteger();

    public static void main(String[] args) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            Command c = GSON.fromJson(line, Command.class);
            new Thread(() -> respond(c)).start();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void respond(Command c) {
        Output out = new Output();
        out.id = c.id;
        try {
            execute(c, out);
        } catch (Throwable e) {
            out.error = e.toString();
            for (Throwable cause = e.getCause(); cause != null; cause = cause.getCause()) {
                out.error += ": " + cause;
            }
        }
        System.out.println(GSON.toJson(out));
    }

    private static void execute(Command c, Output out) throws Exception {
        Closeable client = clients.get(c.client);
        switch (c.op) {
            case "producer":
            case "simple":
            case "push":
                clients.put(c.client, start(c));
                break;
            case "send":
                SendReceipt receipt = ((Producer) client).send(build(c.message));
                out.messageId = receipt.getMessageId().toString();
                out.handle = receipt.getRecallHandle();
                break;
            case "prepare":
                Transaction transaction = ((Producer) client).beginTransaction();
                out.messageId = ((Producer) client).send(build(c.message), transaction).getMessageId().toString();
                transactions.put(out.messageId, transaction);
                break;
            case "commit":
                transactions.get(c.handle).commit();
                break;
            case "rollback":
                transactions.get(c.handle).rollback();
                break;
            case "recall":
                out.messageId = ((Producer) client).recallMessage(c.topic, c.handle).getMessageId().toString();
                break;
            case "receive":
                for (MessageView m : ((SimpleConsumer) client).receive(c.max, Duration.ofSeconds(c.seconds))) {
                    received.put(c.client + " " + m.getMessageId(), m);
                    out.messages.add(describe(m));
                }
                break;
            case "ack":
                ((SimpleConsumer) client).ack(received.get(c.client + " " + c.handle));
                break;
            case "invisible":
                ((SimpleConsumer) client).changeInvisibleDuration(received.get(c.client + " " + c.handle), Duration.ofSeconds(c.seconds));
                break;
            case "close":
                client.close();
                break;
            case "return":
                callbacks.remove(c.callback).complete(c.result);
                break;
            default:
                throw new IllegalArgumentException("unknown command " + c.op);
        }
    }

    private static Closeable start(Command c) throws ClientException {
        ClientConfigurationBuilder builder = ClientConfiguration.newBuilder().setEndpoints(c.endpoint).setRequestTimeout(Duration.ofSeconds(c.timeout));
        if (!c.user.isEmpty()) {
            builder.setCredentialProvider(new StaticSessionCredentialsProvider(c.user, c.password));
        }
        ClientConfiguration config = builder.build();
        String[] topics = c.topic.split(",");
        if (c.op.equals("producer")) {
            return PROVIDER.newProducerBuilder().setClientConfiguration(config).setTopics(topics).setTransactionChecker(m -> {
                String result = ask(c.client, m);
                return result.endsWith("UNSPECIFIED") ? TransactionResolution.UNKNOWN : TransactionResolution.valueOf(result);
            }).build();
        }
        Map<String, FilterExpression> subscription = new HashMap<>();
        for (String topic : topics) {
            subscription.put(topic, new FilterExpression(c.filter, c.sql ? FilterExpressionType.SQL92 : FilterExpressionType.TAG));
        }
        if (c.op.equals("simple")) {
            return PROVIDER.newSimpleConsumerBuilder().setClientConfiguration(config).setConsumerGroup(c.group)
                .setSubscriptionExpressions(subscription).setAwaitDuration(Duration.ofSeconds(c.seconds)).build();
        }
        return PROVIDER.newPushConsumerBuilder().setClientConfiguration(config).setConsumerGroup(c.group).setSubscriptionExpressions(subscription)
            .setMessageListener(m -> ask(c.client, m).equals("SUCCESS") ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE).build();
    }

    /** Passes a delivery or a transaction check to the test, and waits for its result. */
    private static String ask(int client, MessageView m) {
        Output out = new Output();
        out.client = client;
        out.callback = lastCallback.incrementAndGet();
        out.messages.add(describe(m));
        CompletableFuture<String> result = new CompletableFuture<>();
        callbacks.put(out.callback, result);
        System.out.println(GSON.toJson(out));
        return result.join();
    }

    private static Message build(Fields f) {
        MessageBuilder m = PROVIDER.newMessageBuilder().setTopic(f.topic).setBody(f.body.getBytes(UTF_8)).setKeys(f.keys.toArray(new String[0]));
        f.properties.forEach(m::addProperty);
        if (f.tag != null) m.setTag(f.tag);
        if (f.messageGroup != null) m.setMessageGroup(f.messageGroup);
        if (f.deliverAt != null) m.setDeliveryTimestamp(f.deliverAt);
        if (f.priority != null) m.setPriority(f.priority);
        return m.build();
    }

    private static Fields describe(MessageView m) {
        Fields f = new Fields();
        f.id = m.getMessageId().toString();
        f.topic = m.getTopic();
        f.body = UTF_8.decode(m.getBody()).toString();
        f.tag = m.getTag().orElse(null);
        f.keys.addAll(m.getKeys());
        Collections.sort(f.keys);
        f.properties = m.getProperties();
        f.messageGroup = m.getMessageGroup().orElse(null);
        f.deliverAt = m.getDeliveryTimestamp().orElse(null);
        f.priority = m.getPriority().orElse(null);
        f.attempt = m.getDeliveryAttempt();
        f.corrupted = ((MessageViewImpl) m).isCorrupted();
        return f;
    }
}
