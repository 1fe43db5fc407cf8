package large;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.MapState;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.PrimitiveArrayTypeInfo;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple3;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.functions.co.ProcessJoinFunction;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.streaming.api.windowing.assigners.EventTimeSessionWindows;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.util.Collector;

/**
 * The jobs of Gear's `large-job` for Flink, in one process: `Jobs WORK KEYS HOT_KEYS
 * sync|async TTL_MILLIS [SETTING=VALUE...]`. An event has a key, the number of the record,
 * and 100 bytes.
 */
public final class Jobs {
  private static final int TASKS = 2;
  private static final long STEP = 1_024;
  private static final long SENSORS = 1_000;
  private static final AtomicLong RESULTS = new AtomicLong();
  private static final TypeInformation<byte[]> BYTES =
      PrimitiveArrayTypeInfo.BYTE_PRIMITIVE_ARRAY_TYPE_INFO;
  private static final TypeInformation<Tuple3<Long, Long, byte[]>> EVENT =
      Types.TUPLE(Types.LONG, Types.LONG, BYTES);

  private record Input(String work, long keys, long hotKeys) implements java.io.Serializable {
    long key(long number) {
      if (number % STEP == 0) System.out.println("records " + number);
      if (number < keys) return number;
      long dice = mix(~number) % 100;
      long random = mix(number);
      long recent = number - 1 - random % (keys / 2);
      return switch (work) {
        case "hot" -> random % (dice < 95 ? hotKeys : keys);
        case "distinct" -> dice < 10 ? recent : number;
        case "sessions" -> dice < 50 ? recent : number;
        case "join" -> number % 2 == 1 ? recent & ~1 : number;
        default -> random % keys;
      };
    }
  }

  private static long mix(long z) {
    z = (z ^ (z >>> 30)) * 0xbf58476d1ce4e5b9L;
    z = (z ^ (z >>> 27)) * 0x94d049bb133111ebL;
    return (z ^ (z >>> 31)) >>> 1;
  }

  private static byte[] payload(long number) {
    ByteBuffer bytes = ByteBuffer.allocate(100);
    for (int place = 0; place < 12; place++) bytes.putLong(mix(number * 16 + place));
    return bytes.putInt((int) mix(number * 16 + 12)).array();
  }

  private static String text(long key) {
    byte[] text = new byte[100];
    for (int place = 0; place < 10; place++) {
      long word = mix(key * 16 + place);
      for (int at = 0; at < 10; at++) text[place * 10 + at] = (byte) ('0' + (word >> 6 * at & 63));
    }
    return new String(text, StandardCharsets.ISO_8859_1);
  }

  private static byte[] add(byte[] value, byte[] added) {
    int count = value == null ? 0 : ByteBuffer.wrap(value).getInt(96);
    return ByteBuffer.wrap(added.clone()).putInt(96, count + 1).array();
  }

  private static Tuple3<Long, Long, byte[]> reduce(
      Tuple3<Long, Long, byte[]> value, Tuple3<Long, Long, byte[]> added) {
    return Tuple3.of(added.f0, added.f1, add(value.f2, added.f2));
  }

  /** Returns the next value of a key; `value` is null for a new key. */
  private interface Step<T, V> extends java.io.Serializable {
    V next(V value, T record, Collector<V> out);
  }

  /** One value for each key, by either of Flink's two interfaces to state. */
  private static final class Values<K, T, V> extends KeyedProcessFunction<K, T, V> {
    private final TypeInformation<V> type;
    private final boolean isAsync;
    private final Duration timeToLive;
    private final Step<T, V> step;
    private transient ValueState<V> state;
    private transient org.apache.flink.api.common.state.v2.ValueState<V> asyncState;

    Values(TypeInformation<V> type, boolean isAsync, Duration timeToLive, Step<T, V> step) {
      this.type = type;
      this.isAsync = isAsync;
      this.timeToLive = timeToLive;
      this.step = step;
    }

    @Override
    public void open(OpenContext context) {
      StateTtlConfig ttl = timeToLive == null ? null : StateTtlConfig.newBuilder(timeToLive).build();
      if (isAsync) {
        var name = new org.apache.flink.api.common.state.v2.ValueStateDescriptor<>("value", type);
        if (ttl != null) name.enableTimeToLive(ttl);
        asyncState = getRuntimeContext().getState(name);
      } else {
        var name = new ValueStateDescriptor<>("value", type);
        if (ttl != null) name.enableTimeToLive(ttl);
        state = getRuntimeContext().getState(name);
      }
    }

    @Override
    public void processElement(T record, Context context, Collector<V> out) throws Exception {
      if (isAsync) {
        asyncState.asyncValue().thenAccept(it -> asyncState.asyncUpdate(step.next(it, record, out)));
      } else {
        state.update(step.next(state.value(), record, out));
      }
    }
  }

  /** Adds each record to the map of its sensor, or appends it to a list. */
  private static final class Collections
      extends KeyedProcessFunction<Long, Tuple3<Long, Long, byte[]>, Boolean> {
    private final boolean appends;
    private transient MapState<Long, byte[]> map;
    private transient ListState<byte[]> list;

    Collections(boolean appends) {
      this.appends = appends;
    }

    @Override
    public void open(OpenContext context) {
      if (appends) list = getRuntimeContext().getListState(new ListStateDescriptor<>("list", BYTES));
      else map = getRuntimeContext().getMapState(new MapStateDescriptor<>("map", Types.LONG, BYTES));
    }

    @Override
    public void processElement(
        Tuple3<Long, Long, byte[]> event, Context context, Collector<Boolean> out) throws Exception {
      if (appends) list.add(event.f2);
      else map.put(event.f0, add(map.get(event.f0), event.f2));
      out.collect(true);
    }
  }

  private final StreamExecutionEnvironment env;
  private final Input input;
  private final boolean isAsync;

  private Jobs(StreamExecutionEnvironment env, Input input, boolean isAsync) {
    this.env = env;
    this.input = input;
    this.isAsync = isAsync;
  }

  private DataStream<Long> numbers() {
    return env.fromSequence(0, Long.MAX_VALUE - 1).setParallelism(1);
  }

  private DataStream<Tuple3<Long, Long, byte[]>> events() {
    Input input = this.input;
    return numbers().map(it -> Tuple3.of(input.key(it), it, payload(it)), EVENT).setParallelism(1);
  }

  private DataStream<Tuple3<Long, Long, byte[]>> timed() {
    var marks = WatermarkStrategy.<Tuple3<Long, Long, byte[]>>forMonotonousTimestamps();
    var timed = marks.withTimestampAssigner((event, before) -> event.f1);
    return events().assignTimestampsAndWatermarks(timed).setParallelism(1);
  }

  private <T, K> KeyedStream<T, K> inMode(KeyedStream<T, K> keyed) {
    return isAsync ? keyed.enableAsyncState() : keyed;
  }

  private KeyedStream<Tuple3<Long, Long, byte[]>, Long> keyed(
      DataStream<Tuple3<Long, Long, byte[]>> events) {
    return inMode(events.keyBy(it -> it.f0, Types.LONG));
  }

  private KeyedStream<String, String> texts() {
    Input input = this.input;
    var texts = numbers().map(it -> text(input.key(it)), Types.STRING).setParallelism(1);
    return inMode(texts.keyBy(it -> it, Types.STRING));
  }

  private DataStream<?> join(Duration span) {
    long keys = input.keys();
    var events = timed();
    var left = events.filter(it -> it.f1 < keys || it.f1 % 2 == 0).setParallelism(1);
    var right = events.filter(it -> it.f1 >= keys && it.f1 % 2 == 1).setParallelism(1);
    var pairs = keyed(left).intervalJoin(keyed(right)).between(Duration.ZERO, span);
    return (isAsync ? pairs.enableAsyncState() : pairs).process(new Pair<>(), Types.BOOLEAN);
  }

  private static final class Pair<T> extends ProcessJoinFunction<T, T, Boolean> {
    @Override
    public void processElement(T left, T right, Context context, Collector<Boolean> out) {
      out.collect(true);
    }
  }

  private DataStream<?> results(Duration ttl) {
    Duration span = Duration.ofMillis(input.keys());
    Step<Tuple3<Long, Long, byte[]>, byte[]> fold =
        (value, event, out) -> {
          byte[] next = add(value, event.f2);
          out.collect(next);
          return next;
        };
    Step<String, Long> count = (value, text, out) -> value == null ? 1 : value + 1;
    Step<String, Boolean> distinct =
        (value, text, out) -> {
          if (value == null) out.collect(true);
          return true;
        };
    return switch (input.work()) {
      case "fold", "hot" -> keyed(events()).process(new Values<>(BYTES, isAsync, null, fold), BYTES);
      case "count" -> texts().process(new Values<>(Types.LONG, isAsync, null, count), Types.LONG);
      case "distinct" ->
          texts().process(new Values<>(Types.BOOLEAN, isAsync, ttl, distinct), Types.BOOLEAN);
      case "sessions" ->
          keyed(timed()).window(EventTimeSessionWindows.withGap(span)).reduce(Jobs::reduce);
      case "join" -> join(span);
      case "map", "list" ->
          events()
              .keyBy(it -> it.f0 % SENSORS, Types.LONG)
              .process(new Collections(input.work().equals("list")), Types.BOOLEAN);
      case "window" -> keyed(timed()).window(TumblingEventTimeWindows.of(span)).reduce(Jobs::reduce);
      default -> throw new IllegalArgumentException(input.work() + " is not a work");
    };
  }

  private static <T> void drain(DataStream<T> results) {
    results
        .filter(
            result -> {
              long number = RESULTS.getAndIncrement();
              if (number % STEP == 0) System.out.println("results " + number);
              return false;
            })
        .sinkTo(new DiscardingSink<>());
  }

  public static void main(String[] arguments) throws Exception {
    Map<String, String> settings = new HashMap<>();
    for (String setting : List.of(arguments).subList(5, arguments.length)) {
      settings.put(setting.split("=", 2)[0], setting.split("=", 2)[1]);
    }
    var env = StreamExecutionEnvironment.createLocalEnvironment(TASKS, Configuration.fromMap(settings));
    Input input = new Input(arguments[0], Long.parseLong(arguments[1]), Long.parseLong(arguments[2]));
    Duration ttl = Duration.ofMillis(Long.parseLong(arguments[4]));
    drain(new Jobs(env, input, arguments[3].equals("async")).results(ttl));
    env.execute();
  }
}
