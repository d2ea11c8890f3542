import java.io.ByteArrayInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Base64;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import sun.security.util.HostnameChecker;

/** For each input line "TRUSTSTORE CHAIN [HOST]", prints "ok" or why the JDK rejects the chain. Without a host the peer is a client. */
public class Oracle {
    public static void main(String[] args) throws Exception {
        for (String line : new String(System.in.readAllBytes()).split("\n")) {
            try {
                check(line.split(" "));
                System.out.println("ok");
            } catch (CertificateException | RuntimeException e) {
                System.out.println(e.toString().replace('\n', ' '));
            }
        }
    }

    static void check(String[] fields) throws Exception {
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        for (X509Certificate entry : certificates(fields[0])) {
            store.setCertificateEntry("entry" + store.size(), entry);
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        X509TrustManager manager = (X509TrustManager) factory.getTrustManagers()[0];

        // These are the calls of a TLS 1.3 handshake.
        X509Certificate[] chain = certificates(fields[1]);
        if (fields.length == 2) {
            manager.checkClientTrusted(chain, "EC");
        } else {
            manager.checkServerTrusted(chain, "UNKNOWN");
            HostnameChecker.getInstance(HostnameChecker.TYPE_TLS).match(fields[2], chain[0]);
        }
    }

    static X509Certificate[] certificates(String list) throws CertificateException {
        var all = new ArrayList<X509Certificate>();
        for (String base64 : list.split(",")) {
            var der = new ByteArrayInputStream(Base64.getDecoder().decode(base64));
            all.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(der));
        }
        return all.toArray(new X509Certificate[0]);
    }
}
