package millpond.flink;

/**
 * The current state of a record that has changed.
 *
 * @param record the whole record. It has no fields if it was deleted
 * @param version the latest version in the record, in microseconds since 1970
 */
public record Change(MillpondRecord record, boolean deleted, long version) {
  public String key() {
    return record.key();
  }

  /** The version in milliseconds, which is the timestamp of the change in Flink. */
  public long eventTime() {
    return version / 1000;
  }
}
