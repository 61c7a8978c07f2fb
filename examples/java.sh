# The common start of streams/run and connect/run. It checks the tools and the broker, enters the example's folder, and
# copies the jars of its pom.xml into libs. It sets BOOTSTRAP_SERVER and java_options.

fail() {
    echo "$0: $*" >&2
    exit 1
}

export BOOTSTRAP_SERVER="${1:-localhost:9092}"
if [ $# -gt 1 ] || [[ ! "$BOOTSTRAP_SERVER" =~ ^[^,/]+:[0-9]+$ ]]; then
    echo "usage: $0 [HOST:PORT]    the address of one broker, localhost:9092 by default"
    case "$1" in -h | --help) exit 0 ;; *) exit 2 ;; esac
fi

for tool in java javac mvn; do
    command -v "$tool" >/dev/null || fail "$tool is missing. Install a JDK of Java 25 or later, and Maven"
done
[[ "$(java -version 2>&1)" =~ version\ \"([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge 25 ] ||
    fail "the example needs Java 25 or later. \`java -version\` shows yours"

# Kafka's clients would retry for a minute.
host="${BOOTSTRAP_SERVER%:*}"
timeout 10 bash -c ': <"/dev/tcp/$0/$1"' "${host//[][]/}" "${BOOTSTRAP_SERVER##*:}" 2>/dev/null ||
    fail "no broker answers at $BOOTSTRAP_SERVER. Start one with \`corelane start\`, or give its HOST:PORT"

cd "$(dirname "$(realpath "$0")")"
if ! cmp -s pom.xml libs/pom.xml; then
    echo "Fetching Kafka's jars from Maven Central." >&2
    rm -rf libs
    mvn --quiet --batch-mode dependency:copy-dependencies -DoutputDirectory=libs -DincludeScope=runtime >&2
    cp pom.xml libs
fi

# The first two options shorten the start. Leave them out in production.
java_options=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dlog4j2.configurationFile=../log4j2.properties -cp 'libs/*')
