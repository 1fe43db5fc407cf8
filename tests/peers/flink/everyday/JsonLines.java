package everyday;

import java.io.IOException;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.file.src.reader.SimpleStreamFormat;
import org.apache.flink.core.fs.FSDataInputStream;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.MappingIterator;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;

/**
 * Reads files of JSON values. The DataStream API has no such format. One parser reads the bytes of
 * a whole file, which spares the text and the parser for each line that a `map` would need.
 */
final class JsonLines<T> extends SimpleStreamFormat<T> {
  private static final ObjectMapper MAPPER = new ObjectMapper();

  private final Class<T> type;

  JsonLines(Class<T> type) {
    this.type = type;
  }

  @Override
  public Reader<T> createReader(Configuration settings, FSDataInputStream file) throws IOException {
    MappingIterator<T> values = MAPPER.readerFor(type).readValues(file);
    return new Reader<>() {
      @Override
      public T read() throws IOException {
        return values.hasNextValue() ? values.nextValue() : null;
      }

      @Override
      public void close() throws IOException {
        values.close();
      }
    };
  }

  @Override
  public TypeInformation<T> getProducedType() {
    return TypeInformation.of(type);
  }
}
