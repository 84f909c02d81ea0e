<!-- Without a shutdown port, several instances can share a host. -->
<Server port="-1">
  <Service name="Catalina">
    <Connector port="{{thermos.ports[http]}}"/>
    <Engine name="Catalina" defaultHost="localhost">
      <Host name="localhost" appBase="webapps"/>
    </Engine>
  </Service>
</Server>
