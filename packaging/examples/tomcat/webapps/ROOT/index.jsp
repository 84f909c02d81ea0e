<%@ page session="false" %>Version 1
