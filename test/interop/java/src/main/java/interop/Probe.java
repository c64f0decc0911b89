package interop;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/**
 * probe --namesrv A --topic T [--poll MS].
 *
 * <p>A producer and a push consumer with default settings, but for the interval of route refreshes. It sends a numbered message
 * every 50 ms until it is killed, and prints "sent TIME NUMBER BROKER", "failed TIME NUMBER ERROR" and "got TIME NUMBER". Times
 * are in ms since 1970.
 */
final class Probe {
    private Probe() { }

    static int run(Options o) throws Exception {
        String topic = o.need("topic");
        DefaultMQProducer producer = new DefaultMQProducer(topic + "-producer");
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic + "-consumer");
        producer.setNamesrvAddr(o.need("namesrv"));
        consumer.setNamesrvAddr(o.need("namesrv"));
        producer.setPollNameServerInterval(o.number("poll", producer.getPollNameServerInterval()));
        consumer.setPollNameServerInterval(o.number("poll", consumer.getPollNameServerInterval()));
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (msgs, ctx) -> {
            msgs.forEach(m -> print("got", m.getKeys()));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        producer.start();
        for (int n = 0; ; n++) {
            send(producer, new Message(topic, "", "" + n, new byte[100]));
            Thread.sleep(50);
        }
    }

    private static void send(DefaultMQProducer producer, Message m) {
        try {
            SendResult r = producer.send(m);
            if (r.getSendStatus() == SendStatus.SEND_OK) {
                print("sent", m.getKeys() + " " + r.getMessageQueue().getBrokerName());
            } else {
                print("failed", m.getKeys() + " " + r.getSendStatus());
            }
        } catch (Exception e) {
            Throwable cause = e.getCause() == null ? e : e.getCause();
            print("failed", m.getKeys() + " " + cause.getClass().getSimpleName() + ": " + String.valueOf(cause.getMessage()).split("\n")[0]);
        }
    }

    private static void print(String event, String rest) {
        System.out.println(event + " " + System.currentTimeMillis() + " " + rest);
    }
}
