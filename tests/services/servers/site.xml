<!-- One NameNode, two DataNodes and their clients. `up` replaces each `@NAME@`. -->
<configuration>
  <property><name>fs.defaultFS</name><value>hdfs://127.0.0.1:@NAMENODE@</value></property>
  <property><name>hadoop.tmp.dir</name><value>@DATA@/tmp</value></property>
  <property><name>dfs.namenode.name.dir</name><value>file://@DATA@/namenode/data</value></property>
  <property><name>dfs.namenode.rpc-address</name><value>127.0.0.1:@NAMENODE@</value></property>
  <property><name>dfs.namenode.http-address</name><value>127.0.0.1:@NAMENODE_HTTP@</value></property>
  <property><name>dfs.permissions.enabled</name><value>false</value></property>
  <property><name>dfs.webhdfs.enabled</name><value>false</value></property>

  <!-- With one replica, or without the second property, closing a file takes half a second. -->
  <property><name>dfs.replication</name><value>2</value></property>
  <property><name>dfs.namenode.file.close.num-committed-allowed</name><value>1</value></property>
  <!-- There is no third DataNode that could replace a dead one. -->
  <property>
    <name>dfs.client.block.write.replace-datanode-on-failure.enable</name><value>false</value>
  </property>
  <property><name>dfs.namenode.fs-limits.min-block-size</name><value>1024</value></property>

  <!-- Avoid looking up host names: it does not work on every machine. -->
  <property><name>dfs.datanode.hostname</name><value>127.0.0.1</value></property>
  <property>
    <name>dfs.namenode.datanode.registration.ip-hostname-check</name><value>false</value>
  </property>

  <!-- A DataNode that starts together with the NameNode retries every 100 ms. After 100 retries it
       would sleep for 5 s. -->
  <property><name>ipc.client.connect.retry.interval</name><value>100</value></property>
  <property><name>ipc.client.connect.max.retries</name><value>100</value></property>
  <property><name>dfs.blockreport.initialDelay</name><value>0</value></property>
  <property><name>dfs.namenode.safemode.extension</name><value>0</value></property>

  <!-- A dead DataNode gets no new blocks after 3 s, and is known to be dead after 12 s. -->
  <property><name>dfs.heartbeat.interval</name><value>1</value></property>
  <property><name>dfs.namenode.heartbeat.recheck-interval</name><value>1000</value></property>
  <property><name>dfs.namenode.stale.datanode.interval</name><value>3000</value></property>
  <property><name>dfs.namenode.avoid.write.stale.datanode</name><value>true</value></property>
  <property><name>dfs.namenode.write.stale.datanode.ratio</name><value>1.0</value></property>
  <property><name>dfs.namenode.redundancy.interval.seconds</name><value>1s</value></property>
  <property><name>dfs.namenode.lease-recheck-interval-ms</name><value>500</value></property>

  <!-- The servers are small, because they share the machine with the tests. -->
  <property><name>dfs.namenode.handler.count</name><value>4</value></property>
  <property><name>dfs.datanode.handler.count</name><value>3</value></property>
  <property><name>dfs.block.scanner.volume.bytes.per.second</name><value>0</value></property>
  <!-- An idle NameNode would look for deleted blocks every 10 ms. -->
  <property><name>dfs.namenode.block.deletion.unlock.interval.ms</name><value>500</value></property>
</configuration>
