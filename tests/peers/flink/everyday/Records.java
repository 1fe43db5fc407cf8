package everyday;

import java.time.Instant;
import java.time.LocalDate;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.annotation.JsonIgnoreProperties;

/** What the jobs read and write. These are POJOs, so Flink needs no Kryo for them. */
public final class Records {
  private Records() {}

  /** The fields of a page view that a count reads. */
  @JsonIgnoreProperties(ignoreUnknown = true)
  public static final class View {
    public String at;
    public long user;
    public String page;
    public long bytes;

    /**
     * The time in milliseconds since 1970. `Instant.parse` is several times slower than this, and
     * gets only the times that are not written like `2026-11-20T08:00:00.000Z`.
     */
    long millis() {
      if (at.length() != 24 || at.charAt(23) != 'Z') {
        return Instant.parse(at).toEpochMilli();
      }
      long day = LocalDate.of(number(0, 4), number(5, 7), number(8, 10)).toEpochDay();
      long minute = (day * 24 + number(11, 13)) * 60 + number(14, 16);
      return (minute * 60 + number(17, 19)) * 1_000 + number(20, 23);
    }

    private int number(int begin, int end) {
      return Integer.parseInt(at, begin, end, 10);
    }
  }

  /** The views of a page in a minute, which begins at this second since 1970. */
  public static final class Count {
    public long minute;
    public String page;
    public long views;
    public long bytes;
  }

  /** The fields that the views of both shapes have. */
  public static class Whole {
    public String at;
    public long user;
    public String page;
    public int status;
    public long bytes;
    public double seconds;
  }

  /** A whole page view of the shape `flat`. */
  public static final class Flat extends Whole {
    public String session;
    public String referrer;
    public String agent;
    public String country;
  }

  /** A whole page view of the shape `nested`. */
  public static final class Nested extends Whole {
    public Client client;
    public String title;
    public String[] tags;
    public String comment;
  }

  /** The browser that asked for a page. */
  public static final class Client {
    public String agent;
    public Place place;
  }

  /** Where a browser is. */
  public static final class Place {
    public String country;
    public String city;
  }
}
