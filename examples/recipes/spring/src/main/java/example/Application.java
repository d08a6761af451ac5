package example;

import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** An application that is rate limited by rlserver's policies. */
@SpringBootApplication
@EnableScheduling // Limiter reconnects on a schedule
@RestController
public class Application {
    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    @GetMapping("/items")
    List<String> items() {
        return List.of("a", "b");
    }

    @GetMapping("/items/{id}")
    List<String> item(@PathVariable("id") String id) {
        return List.of(id);
    }
}
