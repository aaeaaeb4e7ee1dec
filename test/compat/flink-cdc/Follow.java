import com.ververica.cdc.connectors.tidb.TiDBSource;
import com.ververica.cdc.connectors.tidb.TiKVChangeEventDeserializationSchema;
import com.ververica.cdc.connectors.tidb.TiKVSnapshotEventDeserializationSchema;
import java.nio.charset.StandardCharsets;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.Collector;
import org.tikv.common.TiConfiguration;
import org.tikv.common.key.RowKey;
import org.tikv.kvproto.Cdcpb;
import org.tikv.kvproto.Kvrpcpb;
import org.tikv.shade.com.google.protobuf.ByteString;

/**
 * A Flink job that prints the rows and then the changes of a table in the database `test`, until its input is closed.
 * Usage: Follow PD_ADDRESSES TABLE
 */
public class Follow {
  /** The table has one string column, whose text is in angle brackets so that it can be found without decoding the row. */
  static final Pattern TEXT = Pattern.compile("<[a-z0-9-]+>");

  public static void main(String[] args) throws Exception {
    Configuration config = new Configuration();
    for (String key : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host", "taskmanager.host"}) {
      config.setString(key, "127.0.0.1");
    }
    config.setString("rest.bind-port", "0");
    StreamExecutionEnvironment env = StreamExecutionEnvironment.createLocalEnvironment(1, config);
    env.addSource(
            TiDBSource.<String>builder()
                .database("test")
                .tableName(args[1])
                .tiConf(TiConfiguration.createDefault(args[0]))
                .snapshotEventDeserializer(new Rows())
                .changeEventDeserializer(new Changes())
                .build())
        .print();
    env.executeAsync();
    System.in.read();
    Runtime.getRuntime().halt(0);
  }

  static String line(String kind, ByteString key, ByteString value, ByteString oldValue) {
    return kind + " " + RowKey.decode(key.toByteArray()).getHandle() + " " + text(oldValue) + " " + text(value);
  }

  static String text(ByteString row) {
    Matcher matcher = TEXT.matcher(row.toString(StandardCharsets.ISO_8859_1));
    return matcher.find() ? matcher.group() : "-";
  }

  static class Rows implements TiKVSnapshotEventDeserializationSchema<String> {
    @Override
    public void deserialize(Kvrpcpb.KvPair pair, Collector<String> out) {
      out.collect(line("ROW", pair.getKey(), pair.getValue(), ByteString.EMPTY));
    }

    @Override
    public TypeInformation<String> getProducedType() {
      return Types.STRING;
    }
  }

  static class Changes implements TiKVChangeEventDeserializationSchema<String> {
    @Override
    public void deserialize(Cdcpb.Event.Row row, Collector<String> out) {
      out.collect(line(row.getOpType().name(), row.getKey(), row.getValue(), row.getOldValue()));
    }

    @Override
    public TypeInformation<String> getProducedType() {
      return Types.STRING;
    }
  }
}
