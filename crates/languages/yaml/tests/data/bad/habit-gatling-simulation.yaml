class Basic extends Simulation {
  val httpProtocol = http.baseUrl("http://127.0.0.1")
}
