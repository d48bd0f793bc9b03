package millpond.flink;

import java.io.Serial;

/** A failed call, or a value of the wrong type. Compare {@link #code()}, which is stable. */
public final class MillpondException extends RuntimeException {
  @Serial private static final long serialVersionUID = 1;

  private final String code;
  private final String detail;
  private final boolean retryable;

  MillpondException(String code, String detail) {
    this(code, detail, false, null);
  }

  MillpondException(String code, String detail, boolean retryable, Throwable cause) {
    super(code + ": " + detail, cause);
    this.code = code;
    this.detail = detail;
    this.retryable = retryable;
  }

  /** One of the error codes of Millpond, such as {@code FIELD_KIND}. */
  public String code() {
    return code;
  }

  /** Whether the same call may succeed later. The connector has already retried it then. */
  public boolean isRetryable() {
    return retryable;
  }

  /** The same error, with its context in front of its message. */
  MillpondException within(String context) {
    return new MillpondException(code, context + ": " + detail, retryable, getCause());
  }
}
