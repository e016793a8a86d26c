// Runs the JMeter plans whose paths come on standard input, in one JVM. For each, it prints a line
// for each sample and constant timer, and then "end".
import java.io.*;
import java.util.*;
import org.apache.jmeter.JMeter;
import org.apache.jmeter.control.ReplaceableController;
import org.apache.jmeter.engine.StandardJMeterEngine;
import org.apache.jmeter.engine.util.NoThreadClone;
import org.apache.jmeter.gui.tree.*;
import org.apache.jmeter.protocol.http.sampler.HTTPSampleResult;
import org.apache.jmeter.samplers.*;
import org.apache.jmeter.save.SaveService;
import org.apache.jmeter.services.FileServer;
import org.apache.jmeter.testelement.*;
import org.apache.jmeter.timers.ConstantTimer;
import org.apache.jmeter.util.JMeterUtils;
import org.apache.jorphan.collections.*;

public class Plans {
    static final PrintStream out = System.out;
    static final ThreadLocal<Long> previousEnd = ThreadLocal.withInitial(() -> 0L);

    public static class Samples extends AbstractTestElement implements SampleListener, NoThreadClone {
        public void sampleOccurred(SampleEvent event) {
            SampleResult result = event.getResult();
            if (!(result instanceof HTTPSampleResult)) return;

            // JMeter has the start only in milliseconds. It is rounded down, but not into the previous sample.
            long end = System.nanoTime();
            long elapsedMillis = result.currentTimeInMillis() - result.getStartTime() + 1;
            long start = Math.max(previousEnd.get(), end - elapsedMillis * 1_000_000);
            previousEnd.set(end);

            String label = result.getSampleLabel().replace('\n', ' ');
            out.println("sample " + result.isSuccessful() + " " + start + " " + end + " " + label);
        }

        public void sampleStarted(SampleEvent event) {}

        public void sampleStopped(SampleEvent event) {}
    }

    public static class PrintedTimer extends ConstantTimer {
        public long delay() {
            out.println("delay " + super.delay());
            return 0;
        }
    }

    static void replaceTimers(HashTree tree) {
        for (Object element : tree.getArray()) {
            replaceTimers(tree.getTree(element));
            if (element.getClass() == ConstantTimer.class) {
                PrintedTimer timer = new PrintedTimer();
                timer.setDelay(((ConstantTimer) element).getDelay());
                tree.replaceKey(element, timer);
            }
        }
    }

    @SuppressWarnings("deprecation")
    static void run(File file) throws Exception {
        FileServer.getFileServer().setBaseForScript(file);
        HashTree loaded = SaveService.loadTree(file);
        JMeterTreeModel model = new JMeterTreeModel(new Object());
        JMeterTreeNode root = (JMeterTreeNode) model.getRoot();
        model.addSubTree(loaded, root);
        SearchByClass<ReplaceableController> modules = new SearchByClass<>(ReplaceableController.class);
        loaded.traverse(modules);
        modules.getSearchResults().forEach(module -> module.resolveReplacementSubTree(root));
        HashTree tree = JMeter.convertSubTree(loaded, true);
        replaceTimers(tree);
        tree.add(tree.getArray()[0], new Samples());
        StandardJMeterEngine engine = new StandardJMeterEngine();
        engine.configure(tree);
        engine.run();
    }

    public static void main(String[] arguments) throws Exception {
        System.setOut(System.err);
        JMeterUtils.setJMeterHome(arguments[0]);
        JMeterUtils.loadJMeterProperties(arguments[0] + "/bin/jmeter.properties");
        JMeterUtils.initLocale();
        System.setProperty("JMeter.NonGui", "true");
        BufferedReader paths = new BufferedReader(new InputStreamReader(System.in));
        for (String path; (path = paths.readLine()) != null; ) {
            run(new File(path));
            out.println("end");
        }
        System.exit(0);
    }
}
