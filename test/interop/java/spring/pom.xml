<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent><groupId>com.github.sluicemq</groupId><artifactId>interop</artifactId><version>1</version></parent>
  <artifactId>spring</artifactId>
  <!-- The starter brings Spring 5, which scans classes and cannot read those of Java 25. -->
  <properties><maven.compiler.release>17</maven.compiler.release></properties>
  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-spring-boot-starter</artifactId><version>2.3.6</version></dependency>
  </dependencies>
  <build><sourceDirectory>src</sourceDirectory></build>
</project>
