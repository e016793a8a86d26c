<%-- The pages of the suite, for Tomcat. --%>
<%@ page session="false" trimDirectiveWhitespaces="true" %>
<%
    request.getInputStream().readAllBytes();
    switch (request.getRequestURI()) {
        case "/error": response.setStatus(500); break;
        case "/close": response.setHeader("Connection", "close"); break;
        case "/slow": Thread.sleep(300); break;
        case "/hang": Thread.sleep(2500); break;
    }
    out.print("ok");
%>
