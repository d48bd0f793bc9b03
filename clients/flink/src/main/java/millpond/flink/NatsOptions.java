package millpond.flink;

import static millpond.flink.MillpondOptions.*;

import io.nats.client.Nats;
import io.nats.client.Options;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Duration;
import java.util.Base64;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import org.apache.flink.configuration.ConfigOption;

/** The login and TLS of one connection. Files are read for each, so that secrets can be rotated. */
final class NatsOptions {
  private NatsOptions() {}

  private static final Pattern PRIVATE_KEY =
      Pattern.compile("-----BEGIN PRIVATE KEY-----([A-Za-z0-9+/=\\s]+)-----END");

  static Options.Builder of(MillpondConfig config) {
    var options =
        new Options.Builder()
            .connectionName(config.get(NAME))
            .inboxPrefix("_INBOX_mp.%s.%s".formatted(config.get(CLUSTER), config.get(NAME)))
            // The client would buffer requests, and send them after their calls have failed.
            .noReconnect()
            .ignoreDiscoveredServers()
            .connectionTimeout(Duration.ofSeconds(10))
            .pingInterval(Duration.ofSeconds(10))
            .reportNoResponders()
            .useTimeoutException()
            .tlsVerifyHostname(true);
    try {
      options.servers(config.get(SERVERS).strip().split("\\s*,\\s*"));
    } catch (IllegalArgumentException error) {
      throw MillpondConfig.invalid("servers must be NATS URLs: " + error.getMessage());
    }
    if (config.has(USER)) {
      options.userInfo(config.get(USER).toCharArray(), secret(config, PASSWORD, PASSWORD_FILE));
    }
    if (config.has(TOKEN) || config.has(TOKEN_FILE)) {
      options.token(secret(config, TOKEN, TOKEN_FILE));
    }
    if (config.has(NKEY_FILE)) {
      options.authHandler(Nats.staticCredentials(null, text(config, NKEY_FILE).toCharArray()));
    }
    if (config.has(CREDS_FILE)) {
      options.authHandler(Nats.staticCredentials(read(config, CREDS_FILE)));
    }
    if (config.get(TLS_HANDSHAKE_FIRST)) options.tlsFirst();
    if (config.has(TLS_CA_FILE) || config.has(TLS_CERT_FILE) || config.get(TLS_HANDSHAKE_FIRST)) {
      options.sslContext(tlsOf(config));
    }
    return options;
  }

  private static char[] secret(
      MillpondConfig config, ConfigOption<String> given, ConfigOption<String> file) {
    return (config.has(given) ? config.get(given) : text(config, file)).toCharArray();
  }

  private static String text(MillpondConfig config, ConfigOption<String> file) {
    return new String(read(config, file), StandardCharsets.UTF_8).strip();
  }

  private static byte[] read(MillpondConfig config, ConfigOption<String> file) {
    try {
      return Files.readAllBytes(Path.of(config.get(file)));
    } catch (IOException error) {
      throw MillpondConfig.invalid(file.key() + " cannot be read: " + error);
    }
  }

  private static SSLContext tlsOf(MillpondConfig config) {
    try {
      var context = SSLContext.getInstance("TLS");
      context.init(
          config.has(TLS_CERT_FILE) ? identityOf(config) : null,
          config.has(TLS_CA_FILE) ? trustOf(config) : null,
          null);
      return context;
    } catch (GeneralSecurityException | IOException error) {
      throw MillpondConfig.invalid("the files of the tls options cannot be used: " + error);
    }
  }

  private static TrustManager[] trustOf(MillpondConfig config)
      throws GeneralSecurityException, IOException {
    var store = emptyStore();
    for (var authority : certificates(config, TLS_CA_FILE)) {
      store.setCertificateEntry("authority " + store.size(), authority);
    }
    var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return factory.getTrustManagers();
  }

  private static KeyManager[] identityOf(MillpondConfig config)
      throws GeneralSecurityException, IOException {
    var chain = certificates(config, TLS_CERT_FILE);
    var pem = PRIVATE_KEY.matcher(text(config, TLS_KEY_FILE));
    if (!pem.find()) {
      throw MillpondConfig.invalid(
          "tls.key-file must be unencrypted PKCS #8. Convert it: openssl pkcs8 -topk8 -nocrypt");
    }
    var key =
        KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm())
            .generatePrivate(new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.group(1))));
    var store = emptyStore();
    store.setKeyEntry("client", key, new char[0], chain);
    var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    factory.init(store, new char[0]);
    return factory.getKeyManagers();
  }

  private static Certificate[] certificates(MillpondConfig config, ConfigOption<String> file)
      throws CertificateException {
    var found =
        CertificateFactory.getInstance("X.509")
            .generateCertificates(new ByteArrayInputStream(read(config, file)));
    if (found.isEmpty()) throw MillpondConfig.invalid(file.key() + " has no certificate");
    return found.toArray(Certificate[]::new);
  }

  private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
    var store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    return store;
  }
}
