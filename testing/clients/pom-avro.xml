<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>ringlog</groupId>
  <artifactId>client-suite-avro</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <!-- The reference for the schema registry's Avro, in the version that Confluent's registry uses.
       It uses Jackson and SLF4J from Kafka's jars (pom.xml). -->
  <dependencies>
    <dependency><groupId>org.apache.avro</groupId><artifactId>avro</artifactId><version>1.12.1</version></dependency>
  </dependencies>
</project>
