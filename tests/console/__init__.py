"""The web console in Chromium. With --reference or --broker kafka, also in front of Apache Kafka."""
