import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.StringJoiner;

import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

import static java.nio.charset.StandardCharsets.UTF_8;

/**
 * Names users by Kafka's rules, for core/tests/kafka_log/names.rs.
 *
 * A line has "ssl" or "kerberos", the rules, and subjects or principals. The answer is "refused", or for each of them
 * "-" or "=" with its name. Texts are UTF-8 in hexadecimal.
 */
public class NameJudge {
    interface Rules {
        String apply(String text) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.println(answer(line.split(" ", -1)));
        }
    }

    static String answer(String[] words) {
        Rules rules;
        try {
            rules = parse(words[0], decode(words[1]));
        } catch (IllegalArgumentException refusal) {
            return "refused";
        }
        var names = new StringJoiner(" ");
        for (String word : Arrays.copyOfRange(words, 2, words.length)) {
            try {
                names.add("=" + HexFormat.of().formatHex(rules.apply(decode(word)).getBytes(UTF_8)));
            } catch (Exception noName) {
                names.add("-");
            }
        }
        return names.toString();
    }

    static Rules parse(String kind, String text) {
        if (kind.equals("ssl")) {
            return SslPrincipalMapper.fromRules(text)::getName;
        }
        var namer = KerberosShortNamer.fromUnparsedRules("HOME", List.of(text.split(",")));
        return principal -> namer.shortName(KerberosName.parse(principal));
    }

    static String decode(String word) {
        return new String(HexFormat.of().parseHex(word), UTF_8);
    }
}
