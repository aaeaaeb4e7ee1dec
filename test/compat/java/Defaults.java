import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import org.tikv.common.BytePairWrapper;
import org.tikv.common.ByteWrapper;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.util.ConcreteBackOffer;
import org.tikv.raw.RawKVClient;
import org.tikv.shade.com.google.protobuf.ByteString;
import org.tikv.txn.KVClient;
import org.tikv.txn.TwoPhaseCommitter;

/** TiKV's Java client with default settings. Usage: Defaults.java raw|txn PD_ADDRESSES */
public class Defaults {
  public static void main(String[] args) throws Exception {
    boolean isRaw = args[0].equals("raw");
    try (TiSession session = TiSession.create(isRaw ? TiConfiguration.createRawDefault(args[1]) : TiConfiguration.createDefault(args[1]))) {
      if (isRaw) {
        rawCases(session.createRawClient());
      } else {
        txnCases(session);
      }
    } catch (Exception | AssertionError error) {
      error.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  static void rawCases(RawKVClient client) {
    client.put(bytes("key"), bytes("value"));
    check("raw: put and get", Optional.of(bytes("value")), client.get(bytes("key")));
    client.delete(bytes("key"));
    check("raw: delete", Optional.empty(), client.get(bytes("key")));

    Map<ByteString, ByteString> rows = new HashMap<>();
    for (int number = 0; number < 200; number++) {
      rows.put(bytes(String.format("row%03d", number)), bytes("v" + number));
    }
    client.batchPut(rows);
    check("raw: batches", 200, client.batchGet(new ArrayList<>(rows.keySet())).size());
    check("raw: scan", List.of(bytes("v10"), bytes("v11")),
        client.scan(bytes("row010"), bytes("row012"), 10).stream().map(pair -> pair.getValue()).toList());
    client.deleteRange(bytes("row"), bytes("row100"));
    check("raw: delete a range, and scan all keys", 100, client.scan(ByteString.EMPTY, ByteString.EMPTY, 1000).size());
  }

  static void txnCases(TiSession session) throws Exception {
    long before = session.getTimestamp().getVersion();
    try (TwoPhaseCommitter committer = new TwoPhaseCommitter(session, session.getTimestamp().getVersion())) {
      byte[] primary = "account1".getBytes();
      byte[] secondary = "user2".getBytes();
      committer.prewritePrimaryKey(ConcreteBackOffer.newCustomBackOff(20_000), primary, "10".getBytes());
      committer.prewriteSecondaryKeys(primary, List.of(new BytePairWrapper(secondary, "20".getBytes())).iterator(), 20_000);
      long commitTs = session.getTimestamp().getVersion();
      committer.commitPrimaryKey(ConcreteBackOffer.newCustomBackOff(20_000), primary, commitTs);
      committer.commitSecondaryKeys(List.of(new ByteWrapper(secondary)).iterator(), commitTs, 20_000);
    }
    KVClient client = session.createKVClient();
    long after = session.getTimestamp().getVersion();
    check("txn: two-phase commit", bytes("20"), client.get(bytes("user2"), after));
    check("txn: an older snapshot", ByteString.EMPTY, client.get(bytes("user2"), before));
    check("txn: scan", List.of(bytes("account1"), bytes("user2")),
        client.scan(bytes("a"), bytes("z"), after).stream().map(pair -> pair.getKey()).toList());
  }

  static ByteString bytes(String text) {
    return ByteString.copyFromUtf8(text);
  }

  static void check(String name, Object expected, Object actual) {
    if (!Objects.equals(expected, actual)) {
      throw new AssertionError(name + ": expected " + expected + ", got " + actual);
    }
    System.out.println("ok - " + name);
  }
}
