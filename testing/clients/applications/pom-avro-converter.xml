<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>ringlog</groupId>
  <artifactId>avro-converter</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <!-- Confluent's Avro converter for Connect is not on Maven Central. This is Apache Pulsar's copy of release 7.0.1, with relocated packages.
       Apicurio's converter cannot replace it, because it does not use Confluent's REST API. Jackson comes from Kafka's jars (../pom.xml). -->
  <dependencies>
    <dependency>
      <groupId>org.apache.pulsar</groupId><artifactId>kafka-connect-avro-converter-shaded</artifactId><version>2.10.2</version>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency><groupId>com.google.guava</groupId><artifactId>guava</artifactId><version>33.8.0-jre</version></dependency>
  </dependencies>
</project>
