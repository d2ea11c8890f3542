<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>ringlog</groupId>
  <artifactId>legacy-clients</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <!-- Kafka's own Java client of each age, and the last release whose definitions have the versions that 4.0 removed. What
       they need besides (snappy, slf4j, lz4 but for 0.9) comes with Kafka 4.3.1. ZooKeeper is for Burrow, which does not start without one. -->
  <build><plugins><plugin>
    <groupId>org.apache.maven.plugins</groupId>
    <artifactId>maven-dependency-plugin</artifactId>
    <configuration>
      <artifactItems>
        <artifactItem><groupId>net.jpountz.lz4</groupId><artifactId>lz4</artifactId><version>1.2.0</version></artifactItem>
        <artifactItem><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>0.9.0.1</version></artifactItem>
        <artifactItem><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>0.10.0.1</version></artifactItem>
        <artifactItem><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>0.10.2.2</version></artifactItem>
        <artifactItem><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>0.11.0.3</version></artifactItem>
        <artifactItem><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>2.0.1</version></artifactItem>
        <artifactItem><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>3.9.1</version></artifactItem>
        <artifactItem><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>3.4.14</version></artifactItem>
        <!-- For zkCli: the client of 3.4.14 connects to no server on a current Java. -->
        <artifactItem><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>3.6.4</version></artifactItem>
        <artifactItem><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper-jute</artifactId><version>3.6.4</version></artifactItem>
        <artifactItem><groupId>commons-cli</groupId><artifactId>commons-cli</artifactId><version>1.4</version></artifactItem>
      </artifactItems>
    </configuration>
  </plugin></plugins></build>
</project>
