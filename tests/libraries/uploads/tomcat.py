"""Uploads and downloads through a servlet harm neither Tomcat nor the pool."""
# needs: javac /usr/share/java/tomcat10-embed-core.jar /usr/share/java/tomcat10-annotations-api.jar

import fixtures
from matrix import FOLDER, cells
from support import Site

JARS = ("/usr/share/java/tomcat10-embed-core.jar", "/usr/share/java/tomcat10-annotations-api.jar")

with Site() as site:
    *java, classes, _ = fixtures.java("Zhit")
    cells.run(site, *java, ":".join([classes, *JARS]), FOLDER / "Application.java")
