<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>ringlog</groupId>
  <artifactId>kafka-3</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <!-- The last Kafka that works with ZooKeeper, which comes with it: the source of the mirror's tests. -->
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>3.9.1</version></dependency>
  </dependencies>
</project>
