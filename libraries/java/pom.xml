<?xml version="1.0" encoding="UTF-8"?>
<!-- The script `package` fills in the version, and puts this file into the jar. Repository managers read it there. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zhit</groupId>
  <artifactId>zhit</artifactId>
  <version>${revision}</version>
  <name>zhit</name>
  <description>The Java client for zhit. Run a library or program in separate processes, with crash isolation and a reserved thread for each unit of work.</description>
  <licenses>
    <license>
      <name>MIT</name>
    </license>
    <license>
      <name>Apache-2.0</name>
    </license>
  </licenses>
</project>
