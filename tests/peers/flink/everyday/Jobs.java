package everyday;

import com.sun.management.OperatingSystemMXBean;
import everyday.Records.Count;
import everyday.Records.Flat;
import everyday.Records.Nested;
import everyday.Records.View;
import everyday.Records.Whole;
import java.lang.management.ManagementFactory;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.avro.reflect.ReflectData;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.AggregateFunction;
import org.apache.flink.api.common.serialization.Encoder;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.file.sink.FileSink;
import org.apache.flink.connector.file.src.FileSource;
import org.apache.flink.connector.file.src.FileSourceSplit;
import org.apache.flink.connector.file.src.assigners.SimpleSplitAssigner;
import org.apache.flink.connector.file.src.reader.StreamFormat;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.core.fs.Path;
import org.apache.flink.formats.csv.CsvReaderFormat;
import org.apache.flink.formats.json.JsonDeserializationSchema;
import org.apache.flink.formats.json.JsonSerializationSchema;
import org.apache.flink.formats.parquet.ParquetBuilder;
import org.apache.flink.formats.parquet.ParquetWriterFactory;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.dataformat.csv.CsvSchema;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.filesystem.bucketassigners.BasePathBucketAssigner;
import org.apache.flink.streaming.api.functions.windowing.ProcessWindowFunction;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.apache.flink.util.Collector;
import org.apache.parquet.avro.AvroParquetWriter;
import org.apache.parquet.hadoop.metadata.CompressionCodecName;

/**
 * The everyday jobs for Flink, in one process: `Jobs JOB SHAPE STATE FIRST_INPUT FIRST_OUTPUT INPUT
 * OUTPUT [BROKERS]`. The JVM compiles the job in a first run. The second run counts, and the
 * program prints `took SECONDS PROCESSOR_SECONDS` for it.
 */
public final class Jobs {
  private static final int TASKS = 2;
  private static final long CHECKPOINT_MILLIS = 1_000;
  private static final long LAKE_CHECKPOINT_MILLIS = 60_000;
  private static final ObjectMapper MAPPER = new ObjectMapper();

  private static final WatermarkStrategy<View> WATERMARKS =
      WatermarkStrategy.<View>forBoundedOutOfOrderness(Duration.ofSeconds(5))
          .withTimestampAssigner((view, before) -> view.millis());

  private final StreamExecutionEnvironment env;
  private final String input;
  private final String output;

  private Jobs(String state, String input, String output) {
    Map<String, String> settings =
        Map.of(
            "execution.checkpointing.storage", "filesystem",
            "execution.checkpointing.dir", "file://" + state,
            "pipeline.object-reuse", "true",
            "pipeline.generic-types", "false",
            "restart-strategy.type", "none");
    env = StreamExecutionEnvironment.createLocalEnvironment(TASKS, Configuration.fromMap(settings));
    // Flink closes its files of Parquet at each checkpoint, and Gear by default each minute.
    env.enableCheckpointing(output.startsWith("s3:") ? LAKE_CHECKPOINT_MILLIS : CHECKPOINT_MILLIS);
    this.input = input;
    this.output = output;
  }

  public static void main(String[] args) throws Exception {
    String job = args[0];
    String shape = args[1];
    String state = args[2];
    String brokers = args.length > 7 ? args[7] : null;
    if (job.equals("lake")) {
      findS3();
    }
    new Jobs(state, args[3], args[4]).run(job, shape, brokers);
    OperatingSystemMXBean system = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);
    long began = System.nanoTime();
    long worked = system.getProcessCpuTime();
    new Jobs(state, args[5], args[6]).run(job, shape, brokers);
    double seconds = (System.nanoTime() - began) / 1e9;
    double processor = (system.getProcessCpuTime() - worked) / 1e9;
    System.out.printf(Locale.ROOT, "took %.3f %.3f%n", seconds, processor);
    System.exit(0);
  }

  private void run(String job, String shape, String brokers) throws Exception {
    switch (job) {
      case "json" -> count(new JsonLines<>(View.class));
      case "csv" ->
          count(
              CsvReaderFormat.forSchema(
                  CsvSchema.emptySchema().withHeader(), TypeInformation.of(View.class)));
      case "filter" -> {
        Class<? extends Whole> type = shape.equals("flat") ? Flat.class : Nested.class;
        filter(type);
      }
      case "kafka" -> countInKafka(brokers);
      case "lake" -> copyToLake(brokers);
      default -> throw new IllegalArgumentException("the job " + job + " is unknown");
    }
    env.execute(job);
  }

  private void count(StreamFormat<View> format) {
    Encoder<Count> lines =
        (count, out) -> {
          String line = count.minute + "," + count.page + "," + count.views + "," + count.bytes;
          out.write((line + "\n").getBytes(StandardCharsets.UTF_8));
        };
    perMinute(env.fromSource(files(format), WATERMARKS, "views")).sinkTo(sink(lines));
  }

  private <T extends Whole> void filter(Class<T> type) {
    Encoder<T> lines =
        (view, out) -> {
          out.write(MAPPER.writeValueAsBytes(view));
          out.write('\n');
        };
    env.fromSource(files(new JsonLines<>(type)), WatermarkStrategy.noWatermarks(), "views")
        .filter(view -> view.status < 400)
        .sinkTo(sink(lines));
  }

  private <T> KafkaSource<T> topic(String brokers, Class<T> type) {
    return KafkaSource.<T>builder()
        .setBootstrapServers(brokers)
        .setTopics(input)
        .setStartingOffsets(OffsetsInitializer.earliest())
        .setBounded(OffsetsInitializer.latest())
        .setProperty("isolation.level", "read_committed")
        .setValueOnlyDeserializer(new JsonDeserializationSchema<>(type))
        .build();
  }

  /** The pages are compressed with Snappy, as those of Gear are. */
  private void copyToLake(String brokers) {
    ParquetBuilder<Flat> writer =
        file ->
            AvroParquetWriter.<Flat>builder(file)
                .withSchema(ReflectData.get().getSchema(Flat.class))
                .withDataModel(ReflectData.get())
                .withCompressionCodec(CompressionCodecName.SNAPPY)
                .build();
    env.fromSource(topic(brokers, Flat.class), WatermarkStrategy.noWatermarks(), "views")
        .filter(view -> view.status < 400)
        .sinkTo(
            FileSink.forBulkFormat(new Path(output), new ParquetWriterFactory<>(writer))
                .withBucketAssigner(new BasePathBucketAssigner<>())
                .build());
  }

  /** Gives Flink's file system for S3 the server and the keys in the environment. */
  private static void findS3() {
    Map<String, String> settings =
        Map.of(
            "s3.endpoint", System.getenv("AWS_ENDPOINT_URL"),
            "s3.endpoint.region", System.getenv("AWS_REGION"),
            "s3.access-key", System.getenv("AWS_ACCESS_KEY_ID"),
            "s3.secret-key", System.getenv("AWS_SECRET_ACCESS_KEY"),
            "s3.path.style.access", "true");
    FileSystem.initialize(Configuration.fromMap(settings), null);
  }

  private void countInKafka(String brokers) {
    KafkaSink<Count> sink =
        KafkaSink.<Count>builder()
            .setBootstrapServers(brokers)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(output)
            // Flink's default of an hour is more than brokers permit.
            .setProperty("transaction.timeout.ms", "600000")
            // Larger batches than the default of 16 KiB need fewer requests.
            .setProperty("batch.size", "262144")
            .setProperty("linger.ms", "20")
            .setRecordSerializer(
                KafkaRecordSerializationSchema.<Count>builder()
                    .setTopic(output)
                    .setValueSerializationSchema(new JsonSerializationSchema<Count>())
                    .build())
            .build();
    perMinute(env.fromSource(topic(brokers, View.class), WATERMARKS, "views")).sinkTo(sink);
  }

  /**
   * Reads the files in the order of their names. In Flink's own order, the watermark passes files
   * that no task has begun, and the windows drop their records as late.
   */
  private <T> FileSource<T> files(StreamFormat<T> format) {
    return FileSource.forRecordStreamFormat(format, new Path(input))
        .setSplitAssigner(
            splits -> {
              // The assigner gives away the last of its list first.
              List<FileSourceSplit> sorted = new ArrayList<>(splits);
              sorted.sort((one, other) -> other.path().getName().compareTo(one.path().getName()));
              return new SimpleSplitAssigner(sorted);
            })
        .build();
  }

  private <T> FileSink<T> sink(Encoder<T> lines) {
    return FileSink.forRowFormat(new Path(output), lines)
        .withBucketAssigner(new BasePathBucketAssigner<>())
        .build();
  }

  private static DataStream<Count> perMinute(DataStream<View> views) {
    return views
        .keyBy(view -> view.page, Types.STRING)
        .window(TumblingEventTimeWindows.of(Duration.ofMinutes(1)))
        .aggregate(new Sum(), new Label());
  }

  /** Adds up the views and the bytes. */
  private static final class Sum implements AggregateFunction<View, Count, Count> {
    @Override
    public Count createAccumulator() {
      return new Count();
    }

    @Override
    public Count add(View view, Count sum) {
      sum.views++;
      sum.bytes += view.bytes;
      return sum;
    }

    @Override
    public Count getResult(Count sum) {
      return sum;
    }

    @Override
    public Count merge(Count one, Count other) {
      one.views += other.views;
      one.bytes += other.bytes;
      return one;
    }
  }

  /** Adds the page and the minute to the sums of a window. */
  private static final class Label extends ProcessWindowFunction<Count, Count, String, TimeWindow> {
    @Override
    public void process(String page, Context context, Iterable<Count> sums, Collector<Count> out) {
      Count count = sums.iterator().next();
      count.page = page;
      count.minute = context.window().getStart() / 1_000;
      out.collect(count);
    }
  }
}
