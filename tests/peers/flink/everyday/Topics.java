package everyday;

import java.io.BufferedOutputStream;
import java.io.BufferedReader;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Makes the input and reads the answers of all engines, with Kafka's own clients: `Topics BROKERS
 * create TOPIC...`, `Topics BROKERS fill TOPIC FOLDER` and `Topics BROKERS read TOPIC FILE`.
 */
public final class Topics {
  /** The partitions of a topic, and how many of them get the lines of each of the two files. */
  private static final int PARTITIONS = 4;

  private static final int PARTITIONS_OF_FILE = 2;

  /** How long it may take to read an answer. */
  private static final Duration PATIENCE = Duration.ofMinutes(5);

  private Topics() {}

  public static void main(String[] args) throws Exception {
    String brokers = args[0];
    switch (args[1]) {
      case "create" -> create(brokers, List.of(args).subList(2, args.length));
      case "fill" -> fill(brokers, args[2], Path.of(args[3]));
      case "read" -> read(brokers, args[2], Path.of(args[3]));
      default -> throw new IllegalArgumentException("the command " + args[1] + " is unknown");
    }
  }

  private static void create(String brokers, List<String> names) throws Exception {
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", brokers))) {
      Stream<NewTopic> topics = names.stream().map(it -> new NewTopic(it, PARTITIONS, (short) 1));
      admin.createTopics(topics.toList()).all().get();
    }
  }

  /** Appends the lines of the files of a folder. Each partition is in the order of time. */
  private static void fill(String brokers, String topic, Path folder) throws Exception {
    Map<String, Object> settings =
        Map.of("bootstrap.servers", brokers, "batch.size", 262_144, "linger.ms", 50);
    AtomicReference<Exception> failure = new AtomicReference<>();
    Callback done = (place, error) -> failure.compareAndSet(null, error);
    ByteArraySerializer bytes = new ByteArraySerializer();
    try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(settings, bytes, bytes);
        Stream<Path> files = Files.list(folder)) {
      int first = 0;
      for (Path file : files.sorted().toList()) {
        try (BufferedReader lines = Files.newBufferedReader(file)) {
          int number = 0;
          for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            int partition = first + number++ % PARTITIONS_OF_FILE;
            byte[] value = line.getBytes(StandardCharsets.UTF_8);
            producer.send(new ProducerRecord<>(topic, partition, null, value), done);
          }
        }
        first += PARTITIONS_OF_FILE;
      }
    }
    if (failure.get() != null) {
      throw failure.get();
    }
  }

  /** Writes the value of each committed record of a topic as a line. */
  private static void read(String brokers, String topic, Path file) throws Exception {
    Map<String, Object> settings =
        Map.of(
            "bootstrap.servers", brokers,
            "isolation.level", "read_committed",
            "max.poll.records", 10_000);
    List<TopicPartition> partitions =
        IntStream.range(0, PARTITIONS).mapToObj(it -> new TopicPartition(topic, it)).toList();
    ByteArrayDeserializer bytes = new ByteArrayDeserializer();
    Instant limit = Instant.now().plus(PATIENCE);
    try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(settings, bytes, bytes);
        OutputStream out = new BufferedOutputStream(Files.newOutputStream(file))) {
      consumer.assign(partitions);
      consumer.seekToBeginning(partitions);
      Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
      while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
        if (Instant.now().isAfter(limit)) {
          throw new IllegalStateException("the end of " + topic + " was not reached in time");
        }
        for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(100))) {
          out.write(record.value());
          out.write('\n');
        }
      }
    }
  }
}
