import java.io.File;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.util.Map;

import org.apache.iceberg.Files;
import org.apache.iceberg.io.FileIO;
import org.apache.iceberg.io.InputFile;
import org.apache.iceberg.io.OutputFile;
import org.apache.iceberg.io.PositionOutputStream;
import org.apache.iceberg.io.SeekableInputStream;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.server.Server;

/**
 * Iceberg's reference REST catalog on loopback. The arguments are a port and a folder.
 *
 * <p>Tables go into FOLDER/warehouse. The catalog has no client for S3: it keeps the metadata of a
 * table at s3://BUCKET in FOLDER/buckets/BUCKET, which a test links to the folder of its S3 server.
 */
public final class IcebergCatalog {
    public static void main(String[] arguments) throws Exception {
        int port = Integer.parseInt(arguments[0]);
        Path folder = Path.of(arguments[1]).toAbsolutePath();

        FileIO files = new FolderIO(folder.resolve("buckets").toString());
        JdbcCatalog catalog = new JdbcCatalog(properties -> files, null, true);
        catalog.initialize("reference", Map.of(
                "uri", "jdbc:sqlite:" + folder.resolve("catalog.db"),
                "warehouse", "file://" + folder.resolve("warehouse"),
                // A second connection would find SQLite locked.
                "clients", "1",
                // As in most catalogs, a table needs its namespace.
                "jdbc.strict-mode", "true",
                "jdbc.schema-version", "V1"));

        ServletContextHandler routes = new ServletContextHandler();
        routes.addServlet(new RESTCatalogServlet(new RESTCatalogAdapter(catalog)), "/*");
        Server server = new Server(new InetSocketAddress("127.0.0.1", port));
        server.setHandler(routes);
        server.start();
        server.join();
    }

    private record FolderIO(String buckets) implements FileIO {
        private LocalFile find(String location) {
            String path = location.startsWith("s3://")
                    ? buckets + location.substring("s3:/".length())
                    : location.replaceFirst("^file:", "");
            return new LocalFile(location, new File(path));
        }

        @Override
        public InputFile newInputFile(String location) {
            return find(location);
        }

        @Override
        public OutputFile newOutputFile(String location) {
            return find(location);
        }

        @Override
        public void deleteFile(String location) {
            find(location).file().delete();
        }
    }

    /** A file that keeps the location under which the table knows it. */
    private record LocalFile(String location, File file) implements InputFile, OutputFile {
        @Override
        public long getLength() {
            return file.length();
        }

        @Override
        public boolean exists() {
            return file.exists();
        }

        @Override
        public SeekableInputStream newStream() {
            return Files.localInput(file).newStream();
        }

        @Override
        public PositionOutputStream create() {
            file.getParentFile().mkdirs();
            return Files.localOutput(file).create();
        }

        @Override
        public PositionOutputStream createOrOverwrite() {
            file.getParentFile().mkdirs();
            return Files.localOutput(file).createOrOverwrite();
        }

        @Override
        public InputFile toInputFile() {
            return this;
        }
    }
}
